---
- name: Set up the cluster
  ansible.builtin.import_tasks: cluster.yml
  environment:
    # su keeps the user's PATH, which lacks /usr/sbin.
    PATH: /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
