# Prometheus alert rules for the metrics of `ocfs2_ctl metrics`. List this file under rule_files.
groups:
  - name: ocfs2
    rules:
      - alert: Ocfs2VolumeFrozen
        expr: ocfs2_lockspace_current_stop_seconds > 60
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.volume }} has been stopped on {{ $labels.instance }} for {{ $value | humanizeDuration }}"
          description: "`ocfs2_ctl status` on that node says what it waits for."
      - alert: Ocfs2VolumeNeedsReset
        expr: ocfs2_findings{code="slot_lost"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports a GFS2 volume that is kept stopped to protect a journal"
          description: "It does not recover by itself. `ocfs2_ctl status` names the nodes to reset, and their order."
      - alert: Ocfs2DaemonDown
        expr: ocfs2_daemon_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.daemon }} does not answer on {{ $labels.instance }}"
          description: "If that node has a volume mounted, the others will fence it. Run `ocfs2_ctl status` there."
      - alert: Ocfs2QuorumLost
        expr: ocfs2_quorate == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          description: "Start the missing nodes, or repair the network between them."
      - alert: Ocfs2NodeNotFenced
        expr: ocfs2_node_state{state="unclean"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} has failed, and {{ $labels.instance }} still waits for it to be fenced"
          description: "`ocfs2_ctl status` says why the fence fails, or asks you to power the node off."
      - alert: Ocfs2NeedsAction
        expr: ocfs2_status{verdict=~"frozen|stopped|action"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The cluster status on {{ $labels.instance }} is {{ $labels.verdict }}"
          description: "`ocfs2_ctl status` on that node names the cause and the remedy."
      - alert: Ocfs2VolumeNotMounted
        expr: ocfs2_volume_mounted == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.mount_point }} is not mounted on {{ $labels.instance }}"
          description: "Programs that need it fail. Run `ocfs2_ctl check` on that node."
      - alert: Ocfs2FenceDeviceFailing
        expr: ocfs2_fence_device_ok == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not fence {{ $labels.node }} with {{ $labels.agent }}"
          description: "The device failed its test. Repair it, then run `ocfs2_ctl fence test`."
      - alert: Ocfs2DetourInUse
        expr: ocfs2_detour_in_use == 1
        labels: {severity: warning}
        annotations:
          summary: "The DLM on {{ $labels.instance }} reaches {{ $labels.node }} only over a second link"
          description: "Repair the first network. `ocfs2_ctl status` on that node names the link."
      - alert: Ocfs2Degraded
        expr: ocfs2_degraded == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} is degraded"
          description: "A node, a vote, a network link or the next boot's kernel module is missing, or one more failure would lose quorum. `ocfs2_ctl status` on that node says which."
      - alert: Ocfs2NodeRecovered
        expr: increase(ocfs2_recoveries_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.volume }} on {{ $labels.instance }} has recovered from a node failure"
          description: "`ocfs2_ctl history` shows what happened."
      - alert: Ocfs2MetricsStale
        expr: time() - ocfs2_metrics_timestamp_seconds > 180
        labels: {severity: warning}
        annotations:
          summary: "The OCFS2 metrics of {{ $labels.instance }} are {{ $value | humanizeDuration }} old"
          description: "The other alerts rest on old values. See `systemctl status ocfs2-metrics.timer ocfs2-metrics`."
