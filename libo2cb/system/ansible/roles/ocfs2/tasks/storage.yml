---
- name: Set up fencing
  ansible.builtin.command:
    argv: "{{ ['ocfs2_ctl', 'fence', 'setup', item.key, '--json', ansible_check_mode | ternary('--dry-run', '--yes')]
              + (['--cache-survives'] if ocfs2_wanted.cache_survives else [])
              + item.value }}"
  loop: "{{ (ocfs2_survey.stdout | from_json).fence_disks | dict2items }}"
  # A change restarts the daemons.
  throttle: "{{ 1 if ocfs2_plan.in_use else 0 }}"
  register: ocfs2_fencing
  changed_when: (ocfs2_fencing | ocfs2_summary).changed
  failed_when: false
  check_mode: false

- name: Report
  ansible.builtin.import_tasks: report.yml
  vars:
    ocfs2_command: fence setup
    ocfs2_outcome: "{{ ocfs2_fencing | ocfs2_setup_outcome }}"

- name: Note where that changes something  # noqa: run-once[task]
  ansible.builtin.set_fact:
    ocfs2_fenced_anew: "{{ ansible_play_batch | ocfs2_changed_on(hostvars, 'ocfs2_fencing') }}"
  run_once: true

- name: Wait for the restarted daemons
  ansible.builtin.import_tasks: wait.yml
  vars:
    ocfs2_waiting: "{{ [] if ansible_check_mode else ocfs2_fenced_anew }}"

- name: Set up the volumes, once fencing is in force
  ansible.builtin.include_tasks: volumes.yml
  when: not (ansible_check_mode and ocfs2_fenced_anew | length > 0)
