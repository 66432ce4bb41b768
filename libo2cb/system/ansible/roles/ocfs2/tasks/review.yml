---
- name: Survey the hosts again
  ansible.builtin.import_tasks: survey.yml

- name: Plan again
  ansible.builtin.import_tasks: plan.yml
