---
- name: Say in controld.toml whether the node has no disks
  ansible.builtin.blockinfile:
    path: /etc/ocfs2/controld.toml
    block: |
      [node]
      diskless = true
    state: "{{ 'present' if ocfs2_wanted.diskless else 'absent' }}"
    backup: true
  when: inventory_hostname in ocfs2_plan.hosts and (ocfs2_survey.stdout | from_json).diskless != ocfs2_wanted.diskless

- name: Restart the daemons  # noqa: command-instead-of-module (it has no try-restart)
  ansible.builtin.command: systemctl try-restart o2cb_controld ocfs2_controld
  changed_when: true
  when: inventory_hostname in ocfs2_plan.hosts

- name: Wait for them
  ansible.builtin.import_tasks: wait.yml

- name: Review
  ansible.builtin.import_tasks: review.yml
