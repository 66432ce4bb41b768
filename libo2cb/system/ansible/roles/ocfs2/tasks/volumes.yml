---
- name: Ask what each volume needs
  ansible.builtin.command:
    argv: "{{ ['ocfs2_ctl', 'setup', 'volume', '--json', '--dry-run'] + item.arguments }}"
  loop: "{{ ocfs2_wanted.volumes }}"
  loop_control:
    label: "{{ item.path }}"
  register: ocfs2_needs
  changed_when: ansible_check_mode and ocfs2_needs.rc == 0 and (ocfs2_needs.stdout | from_json).changed
  check_mode: false

- name: Sort the volumes by that  # noqa: run-once[task]
  ansible.builtin.set_fact:
    ocfs2_work: "{{ ansible_play_batch | ocfs2_volume_work(hostvars) }}"
  run_once: true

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
      changed_when: ocfs2_setup.rc != 1 and (ocfs2_setup.stdout | from_json).changed

    # It can test the storage only with a node that does not use it yet.
    - name: Validate the cluster  # noqa: run-once[task]
      ansible.builtin.command: ocfs2_ctl validate --json
      register: ocfs2_validation
      changed_when: false
      run_once: true
      when: ocfs2_work.adds or ocfs2_fenced_anew | length > 0

    # That of the storage is skipped beside another volume, and on some arrays. The drill covers it.
    - name: Show the tests that could not be made  # noqa: run-once[task]
      vars:
        ocfs2_skipped: "{{ (ocfs2_validation.stdout | from_json).lines | selectattr('grade', 'eq', 'skipped') | list }}"
      ansible.builtin.debug:
        msg: "{{ ocfs2_skipped }}"
      failed_when: ocfs2_work.formats and ocfs2_skipped | rejectattr('topic', 'eq', 'storage') | list | length > 0
      run_once: true
      when: ocfs2_validation is not skipped and ocfs2_skipped | length > 0

    - name: Set up the other volumes
      ansible.builtin.command:
        argv: "{{ ['ocfs2_ctl', 'setup', 'volume', '--json', '--yes'] + item.arguments }}"
      loop: "{{ ocfs2_work.new[inventory_hostname] }}"
      loop_control:
        label: "{{ item.path }}"
      register: ocfs2_setup
      changed_when: ocfs2_setup.rc != 1 and (ocfs2_setup.stdout | from_json).changed
