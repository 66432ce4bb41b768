---
# The role surveys the hosts, takes the one step that filter_plugins/ocfs2.py chooses, and surveys them again. It goes
# only by what it finds there, so a run can be interrupted anywhere.
- name: Refuse a variable that would be ignored
  ansible.builtin.fail:
    msg: "Nothing was changed. ocfs2_wait_for_array is now called ocfs2_cache_survives: rename it, and run this again."
  when: ocfs2_wait_for_array is defined
  any_errors_fatal: true

- name: Read the inventory
  ansible.builtin.set_fact:
    # In an INI inventory, a value with `true` in it is a string.
    ocfs2_wanted: >-
      {{ {'cluster': ocfs2_cluster,
          'package': ocfs2_package | default(''),
          'disks': ocfs2_disks | from_yaml if ocfs2_disks is string else ocfs2_disks,
          'volumes': ocfs2_volumes | from_yaml if ocfs2_volumes is string else ocfs2_volumes,
          'diskless': ocfs2_diskless | from_yaml if ocfs2_diskless is string else ocfs2_diskless,
          'safe_writes': ocfs2_safe_writes | from_yaml if ocfs2_safe_writes is string else ocfs2_safe_writes,
          'cache_survives': ocfs2_cache_survives | from_yaml if ocfs2_cache_survives is string
                            else ocfs2_cache_survives}
         | ocfs2_request(inventory_dir | default('.')) }}

# A host that does not answer here is left out. The plan then does only what is safe without it.
- name: Survey the hosts
  ansible.builtin.import_tasks: survey.yml

- name: Set up the hosts that have answered
  any_errors_fatal: true
  block:
    - name: Plan
      ansible.builtin.import_tasks: plan.yml

    - name: Say what would come first
      ansible.builtin.debug:
        msg: "{{ ocfs2_plan.title }}. The rest of the plan follows from that."
      changed_when: true
      when: ansible_check_mode and inventory_hostname in ocfs2_plan.hosts

    - name: Take the steps to a cluster with the package
      ansible.builtin.include_tasks: step.yml
      loop: "{{ range(ocfs2_plan.steps) | list }}"
      loop_control:
        loop_var: ocfs2_step
      when: not ansible_check_mode

    - name: Stop if those have not had their effect
      ansible.builtin.fail:
        msg: "This is still to do: {{ ocfs2_plan.title }}. See `ocfs2_ctl status` there, and run this again."
      when: not ansible_check_mode and inventory_hostname in ocfs2_plan.hosts

    - name: Judge the disks  # noqa: run-once[task]
      ansible.builtin.set_fact:
        ocfs2_objection: "{{ ansible_play_batch | ocfs2_disk_objection(hostvars) }}"
      run_once: true

    - name: Set up fencing and the volumes
      ansible.builtin.include_tasks: storage.yml
      when: ocfs2_plan.action == 'none' and not ocfs2_objection and not ocfs2_wanted.diskless

# This comes last, so that a dead path keeps nobody from repairing or updating a cluster.
- name: Check the hosts
  ansible.builtin.import_tasks: check.yml
  when: ocfs2_plan.action == 'none'
