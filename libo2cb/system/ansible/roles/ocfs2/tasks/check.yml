---
- name: Check the node
  ansible.builtin.command: ocfs2_ctl check --json
  # Many power devices accept only one login.
  throttle: 1
  register: ocfs2_check
  changed_when: false
  failed_when: false
  check_mode: false

- name: Report
  ansible.builtin.import_tasks: report.yml
  vars:
    ocfs2_command: the check
    ocfs2_outcome: "{{ ocfs2_check | ocfs2_check_outcome(ocfs2_objection) }}"
