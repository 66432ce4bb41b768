---
# With pipelining, a task's arguments pass through no file of the control machine. The module copy would write one.
- name: Pass the key from one host to the others
  vars:
    ansible_pipelining: true
    ansible_ssh_pipelining: true
    # It appears whole or not at all, and replaces no other.
    ocfs2_store_key: >-
      set -e; umask 277; cd /etc/corosync; rm -f authkey.part; {{ ocfs2_print_key }} >authkey.part;
      sync authkey.part; ln authkey.part authkey; rm authkey.part; sync .
  block:
    - name: Make the key of a new cluster  # noqa: command-instead-of-shell (the variable holds a script)
      ansible.builtin.shell: "{{ ocfs2_store_key }}"
      vars:
        ocfs2_print_key: head -c 256 /dev/urandom
      changed_when: true
      when: inventory_hostname == ocfs2_plan.key_host and inventory_hostname in ocfs2_plan.keyless

    - name: Read the key
      ansible.builtin.slurp:
        src: /etc/corosync/authkey
      register: ocfs2_key
      no_log: true
      when: inventory_hostname == ocfs2_plan.key_host

    - name: Store the key  # noqa: command-instead-of-shell
      ansible.builtin.shell:
        cmd: "{{ ocfs2_store_key }}"
        stdin: "{{ hostvars[ocfs2_plan.key_host].ocfs2_key.content }}"
      vars:
        ocfs2_print_key: base64 --decode
      changed_when: true
      no_log: true
      when: inventory_hostname != ocfs2_plan.key_host and inventory_hostname in ocfs2_plan.keyless

    # A skipped task registers its result too, so that no later task of the play can print the key.
    - name: Forget the key
      ansible.builtin.debug:
        msg: ""
      register: ocfs2_key
      when: false
