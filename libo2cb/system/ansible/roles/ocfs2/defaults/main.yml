---
# docs/ansible.md describes these, and those without a default:
# ocfs2_package, and each host's ocfs2_id, ocfs2_addresses and ocfs2_name.
ocfs2_group: ocfs2
ocfs2_cluster: ""
ocfs2_disks: []
ocfs2_volumes: []
ocfs2_diskless: false
ocfs2_cache_survives: false
ocfs2_safe_writes: true
