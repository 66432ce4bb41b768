---
- name: Give the hosts corosync's key
  ansible.builtin.include_tasks: key.yml
  when: ocfs2_plan.keyless | length > 0

- name: Write corosync.conf, first on the hosts that are no members
  ansible.builtin.include_tasks: file.yml
  loop: "{{ ocfs2_plan.write | select | list }}"
  loop_control:
    loop_var: ocfs2_writing

- name: Have all members reload it
  ansible.builtin.command: corosync-cfgtool -R
  changed_when: true
  when: inventory_hostname in ocfs2_plan.reload

- name: Start corosync on the hosts that are no members
  ansible.builtin.systemd:
    name: corosync
    enabled: true
    state: restarted
  when: inventory_hostname in ocfs2_plan.start

- name: Wait for them
  ansible.builtin.import_tasks: wait.yml

- name: Review
  ansible.builtin.import_tasks: review.yml
