---
# ansible-playbook -i inventory.yml libo2cb/system/ansible/cluster.yml
# docs/ansible.md describes the inventory.
- name: Set up an OCFS2 cluster
  hosts: "{{ ocfs2_group | default('ocfs2') }}"
  strategy: linear
  become: true
  gather_facts: false
  vars:
    ansible_pipelining: true
    ansible_python_interpreter: /usr/bin/python3
  roles:
    - ocfs2
