---
- name: Ask what each volume needs
  ansible.builtin.command:
    argv: "{{ ['ocfs2_ctl', 'setup', 'volume', '--json', '--dry-run'] + item.arguments }}"
  loop: "{{ ocfs2_wanted.volumes }}"
  loop_control:
    label: "{{ item.path }}"
  register: ocfs2_needs
  changed_when: ansible_check_mode and (ocfs2_needs | ocfs2_summary).changed
  failed_when: false
  check_mode: false

- name: Report
  ansible.builtin.import_tasks: report.yml
  vars:
    ocfs2_command: setup volume --dry-run
    ocfs2_outcome: "{{ ocfs2_needs | ocfs2_setup_outcome }}"

- name: Sort the volumes by that  # noqa: run-once[task]
  ansible.builtin.set_fact:
    ocfs2_work: "{{ ansible_play_batch | ocfs2_volume_work(hostvars) }}"
  run_once: true

- name: Stop before a format that not all hosts have been asked about
  ansible.builtin.fail:
    msg: >-
      A new volume needs every host, so that their disks can be compared, and {{ ocfs2_plan.silent | join(', ') }}
      did not take part: bring them back, and run this again without --limit or serial.
  when: ocfs2_work.formats and ocfs2_plan.silent | length > 0

- name: Do it
  when: not ansible_check_mode and (ocfs2_work.any or ocfs2_fenced_anew | length > 0)
  block:
    # The validation would fail because of such a volume.
    - name: Finish the volumes that fstab has already
      ansible.builtin.command:
        argv: "{{ ['ocfs2_ctl', 'setup', 'volume', '--json', '--yes'] + item.arguments }}"
      loop: "{{ ocfs2_work.begun[inventory_hostname] }}"
      loop_control:
        label: "{{ item.path }}"
      register: ocfs2_setup
      changed_when: (ocfs2_setup | ocfs2_summary).changed
      failed_when: false

    - name: Report
      ansible.builtin.import_tasks: report.yml
      vars:
        ocfs2_command: setup volume
        ocfs2_outcome: "{{ ocfs2_setup | ocfs2_setup_outcome(shown=ocfs2_needs) }}"

    # It can test the storage only with a node that does not use it yet.
    - name: Validate the cluster  # noqa: run-once[task]
      ansible.builtin.command: ocfs2_ctl validate --json
      register: ocfs2_validation
      changed_when: false
      failed_when: false
      run_once: true
      when: ocfs2_work.adds or ocfs2_fenced_anew | length > 0

    - name: Report  # noqa: run-once[task]
      ansible.builtin.import_tasks: report.yml
      vars:
        ocfs2_command: the validation
        ocfs2_outcome: >-
          {{ ocfs2_validation | ocfs2_validation_outcome(formats=ocfs2_work.formats, in_use=ocfs2_plan.in_use) }}
      run_once: true
      when: ocfs2_validation is not skipped

    - name: Set up the other volumes
      ansible.builtin.command:
        argv: "{{ ['ocfs2_ctl', 'setup', 'volume', '--json', '--yes'] + item.arguments }}"
      loop: "{{ ocfs2_work.new[inventory_hostname] }}"
      loop_control:
        label: "{{ item.path }}"
      register: ocfs2_setup
      changed_when: (ocfs2_setup | ocfs2_summary).changed
      failed_when: false

    - name: Report
      ansible.builtin.import_tasks: report.yml
      vars:
        ocfs2_command: setup volume
        ocfs2_outcome: "{{ ocfs2_setup | ocfs2_setup_outcome(shown=ocfs2_needs) }}"
