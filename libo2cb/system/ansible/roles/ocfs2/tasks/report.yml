---
# Ansible prints nothing of a command that succeeds, and buries the error of one that fails.
- name: "Show the notes of {{ ocfs2_command }}"
  ansible.builtin.debug:
    msg: "{{ ocfs2_outcome.notes }}"
  when: ocfs2_outcome.notes | length > 0

- name: "Stop after a failure of {{ ocfs2_command }}"
  ansible.builtin.fail:
    msg: "{{ ocfs2_outcome.errors | join(' ') }}"
  when: ocfs2_outcome.errors | length > 0
