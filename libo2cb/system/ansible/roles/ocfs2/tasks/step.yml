---
# Each of these ends with a new plan. ansible-core 2.14 cannot import into a file that is named by a variable.
- name: Install packages
  ansible.builtin.include_tasks: install.yml
  when: ocfs2_plan.action == 'install'

- name: Declare a member without the disks
  ansible.builtin.include_tasks: declare.yml
  when: ocfs2_plan.action == 'declare'

- name: Configure corosync
  ansible.builtin.include_tasks: corosync.yml
  when: ocfs2_plan.action == 'corosync'
