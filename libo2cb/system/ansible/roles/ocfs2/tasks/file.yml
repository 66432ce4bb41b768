---
- name: "Write corosync.conf: {{ ocfs2_plan.title }}"
  ansible.builtin.copy:
    content: "{{ ocfs2_plan.text }}"
    dest: /etc/corosync/corosync.conf
    mode: "0644"
    backup: true
    validate: /usr/sbin/corosync -t -c %s
  when: inventory_hostname in ocfs2_writing
