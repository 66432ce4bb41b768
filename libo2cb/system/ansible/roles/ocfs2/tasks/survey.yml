---
- name: Survey the host
  ansible.builtin.command:
    argv:
      - /usr/bin/python3
      - -I
      - "-"
      - "{{ ocfs2_wanted | to_json | b64encode }}"
      - "{{ lookup('ansible.builtin.file', role_path ~ '/files/headers.py') | b64encode }}"
    stdin: "{{ lookup('ansible.builtin.file', role_path ~ '/files/survey.py') }}"
  register: ocfs2_survey
  changed_when: false
  check_mode: false
