---
- name: Wait until the daemons are ready, and see the other nodes
  ansible.builtin.command: ocfs2_ctl status --json
  register: ocfs2_status
  until: ocfs2_status.stdout | default('') | ocfs2_is_ready(ocfs2_plan.online)
  retries: 60
  delay: 2
  changed_when: false
  failed_when: false
  ignore_errors: true
  when: inventory_hostname in ocfs2_waiting | default(ocfs2_plan.wait)

- name: Stop if they are not
  ansible.builtin.fail:
    msg: >-
      The daemons are not ready, or do not see all of {{ ocfs2_plan.online | join(' ') }}. `ocfs2_ctl status` and
      `journalctl -u corosync` on this host say why. Correct that, and run this again.
  when: ocfs2_status is not skipped and not ocfs2_status.stdout | default('') | ocfs2_is_ready(ocfs2_plan.online)
