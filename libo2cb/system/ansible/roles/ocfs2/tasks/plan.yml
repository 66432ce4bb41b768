---
- name: Choose the next step  # noqa: run-once[task] (the hosts have to keep in step)
  ansible.builtin.set_fact:
    ocfs2_plan: "{{ groups[ocfs2_group] | default([]) | ocfs2_next_step(hostvars, ansible_play_batch) }}"
  run_once: true

- name: Stop if it is not safe to go on  # noqa: run-once[task]
  ansible.builtin.fail:
    msg: "{{ ocfs2_plan.title }}"
  when: ocfs2_plan.action == 'stop'
  run_once: true
