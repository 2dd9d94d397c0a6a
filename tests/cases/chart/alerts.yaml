# What each alert of values/everything.yaml waits for, in series as Prometheus's own tests have them, one sample a
# minute. Nothing at all fires at `quiet`, and at `fires` exactly one alert with these labels does.
- alert: NumaplaceDown
  series: {'up{job="monitoring/np-numaplace",node="n1",pod="a"}': "1x4 0x20"}
  quiet: 8m
  fires: 11m
  labels: {node: n1, severity: critical}
  summary: numaplace on n1 does not respond
- alert: NumaplaceAbsent
  series: {'up{job="other"}': "1x60"}
  quiet: 14m
  fires: 16m
  labels: {severity: warning}
  labelsOfExpression: {job: monitoring/np-numaplace}
  summary: Prometheus finds no numaplace daemon on any node
- alert: NumaplaceNotRegistered
  series: {'numaplace_registered{node="n1",resource="nvidia.com/gpu",pod="a"}': "1x5 0x20"}
  quiet: 7m
  fires: 9m
  labels: {node: n1, resource: nvidia.com/gpu, severity: critical}
  summary: The resource nvidia.com/gpu is not registered with the kubelet of n1
- alert: NumaplaceNotRegistered
  id: though its pod was replaced
  series:
    'numaplace_registered{node="n1",resource="nvidia.com/gpu",pod="a"}': "0 _x20"
    'numaplace_registered{node="n1",resource="nvidia.com/gpu",pod="b"}': "_ 0x20"
  quiet: 1m
  fires: 2m
  labels: {node: n1, resource: nvidia.com/gpu, severity: critical}
  summary: The resource nvidia.com/gpu is not registered with the kubelet of n1
- alert: NumaplaceNotAttached
  id: while the reason changes, and not for an unknown plugin
  series:
    'numaplace_vendor_attached{node="n1",resource="nvidia.com/gpu"}': "1x4 0x30"
    'numaplace_vendor_attach_obstacle{node="n1",resource="nvidia.com/gpu",reason="crash-loop"}': "_x5 1x9 stale"
    'numaplace_vendor_attach_obstacle{node="n1",resource="nvidia.com/gpu",reason="unreachable"}': "_x15 1x20"
    'numaplace_vendor_attached{node="n1",resource="vpc.amazonaws.com/efa"}': "0x35"
    'numaplace_vendor_attach_obstacle{node="n1",resource="vpc.amazonaws.com/efa",reason="socket-unknown"}': "1x35"
  quiet: 19m
  fires: 21m
  labels: {node: n1, resource: nvidia.com/gpu, severity: warning}
  summary: numaplace on n1 is not attached to the plugin of nvidia.com/gpu
- alert: NumaplacePluginStranded
  series: {'numaplace_vendor_stranded{node="n1",reason="no-relay",pod="a"}': "0x5 1x20"}
  quiet: 7m
  fires: 9m
  labels: {node: n1, severity: critical}
  summary: A device plugin on n1 is redirected to numaplace, which does not relay it
- alert: NumaplaceFallingBack
  series: {'numaplace_fallbacks_total{node="n1",resource="nvidia.com/gpu",reason="stale"}': "1x5 2x29 2+1x40"}
  quiet: 45m
  fires: 49m
  labels: {node: n1, resource: nvidia.com/gpu, reason: stale, severity: warning}
  summary: numaplace on n1 places nvidia.com/gpu with incomplete state (stale)
- alert: NumaplaceBug
  id: the first one
  series: {'numaplace_fallbacks_total{node="n1",resource="nvidia.com/gpu",reason="error"}': "0x19 1x40"}
  quiet: 19m
  fires: 20m
  labels: {node: n1, resource: nvidia.com/gpu, reason: error, severity: warning}
  summary: A decision about nvidia.com/gpu on n1 failed because of a bug in numaplace (error)
- alert: NumaplaceBug
  id: a later one
  series: {'numaplace_fallbacks_total{node="n1",resource="nvidia.com/gpu",reason="invalid-answer"}': "3x30 4x40"}
  quiet: 30m
  fires: 32m
  labels: {node: n1, resource: nvidia.com/gpu, reason: invalid-answer, severity: warning}
  summary: A decision about nvidia.com/gpu on n1 failed because of a bug in numaplace (invalid-answer)
- alert: NumaplaceSlowDecisions
  series:
    'numaplace_decision_duration_seconds_bucket{node="n1",resource="nvidia.com/gpu",le="0.1"}': "0+10x20 200+1x40"
    'numaplace_decision_duration_seconds_bucket{node="n1",resource="nvidia.com/gpu",le="0.2"}': "0+10x20 200+10x40"
    'numaplace_decision_duration_seconds_bucket{node="n1",resource="nvidia.com/gpu",le="+Inf"}': "0+10x20 200+10x40"
  quiet: 34m
  fires: 40m
  labels: {node: n1, severity: warning}
  summary: Decisions on n1 take up to 198.9ms
- alert: NumaplaceSnapshotStale
  series: {'numaplace_snapshot_age_seconds{node="n1"}': "2x5 60+60x20"}
  quiet: 11m
  fires: 12m
  labels: {node: n1, severity: warning}
  summary: The allocation state on n1 is 7m 0s old
- alert: NumaplaceNoSnapshot
  series:
    'numaplace_build_info{node="n1",version="1"}': "1x20"
    'numaplace_build_info{node="n2",version="1"}': "1x20"
    'numaplace_snapshot_age_seconds{node="n2"}': "1x20"
  quiet: 4m
  fires: 6m
  labels: {node: n1, severity: warning}
  summary: The allocation state on n1 has never been read
- alert: NumaplaceDevicesUnhealthy
  series:
    'numaplace_devices{node="n1",resource="nvidia.com/gpu",health="unhealthy"}': "0x5 2x20"
    'numaplace_devices{node="n1",resource="nvidia.com/gpu",health="healthy"}': "8x5 6x20"
  quiet: 10m
  fires: 12m
  labels: {node: n1, resource: nvidia.com/gpu, severity: warning}
  summary: 2 devices of nvidia.com/gpu on n1 are unhealthy
- alert: NumaplaceNoDevices
  series: {'numaplace_selectors_unmatched{node="n1",resource="nvidia.com/gpu"}': "0x5 1x20"}
  quiet: 15m
  fires: 17m
  labels: {node: n1, resource: nvidia.com/gpu, severity: warning}
  summary: nvidia.com/gpu has no devices on n1
- alert: NumaplaceDeviceScanFailed
  series: {'numaplace_device_scan_failed{node="n1",resource="nvidia.com/gpu"}': "0x5 1x20"}
  quiet: 15m
  fires: 17m
  labels: {node: n1, resource: nvidia.com/gpu, severity: warning}
  summary: numaplace cannot scan for devices of nvidia.com/gpu on n1
- alert: NumaplaceClusterWatchDown
  series: {'numaplace_cluster_watch_connected{node="n1"}': "1x5 0x20"}
  quiet: 20m
  fires: 22m
  labels: {node: n1, severity: warning}
  summary: numaplace on n1 cannot watch its pods through the API server
- alert: NumaplaceRuntimeDisconnected
  series: {'numaplace_nri_connected{node="n1"}': "1x5 0x20"}
  quiet: 20m
  fires: 22m
  labels: {node: n1, severity: warning}
  summary: The container runtime of n1 is not connected to numaplace
- alert: NumaplaceContainersDegraded
  series:
    'numaplace_nri_degraded_containers{node="n1",reason="shared"}': "0x5 2x20"
    'numaplace_nri_degraded_containers{node="n1",reason="late"}': "0x25"
  quiet: 10m
  fires: 12m
  labels: {node: n1, reason: shared, severity: warning}
  summary: Containers on n1 lack their exclusive CPUs or memory (shared)
- alert: NumaplaceEventsLost
  series:
    'numaplace_events_total{node="n1",result="failed"}': "0x5 1x29 1+1x40"
    'numaplace_events_total{node="n1",result="sent"}': "0+1x60"
    'numaplace_events_total{node="n1",result="duplicate"}': "0+1x60"
  quiet: 50m
  fires: 54m
  labels: {node: n1, result: failed, severity: info}
  summary: Events of numaplace on n1 are not delivered (failed)
- alert: NumaplaceRestarting
  series: {'numaplace_task_restarts_total{node="n1",task="poller"}': "1x30 2x4 3x4 4x20"}
  quiet: 40m
  fires: 43m
  labels: {node: n1, task: poller, severity: warning}
  summary: A task of numaplace on n1 keeps exiting (poller)
- alert: NumaplaceFrozen
  series:
    'numaplace_watchdog_last_kill_timestamp_seconds{node="n1"}': "0x10 630x70"
    'numaplace_watchdog_last_kill_timestamp_seconds{node="n2"}': "0x80"
  quiet: 72m
  fires: 12m
  labels: {node: n1, severity: warning}
  summary: numaplace on n1 froze, and its watchdog killed it
- alert: NumaplaceReloadRefused
  series:
    'numaplace_reloads_total{node="n1",result="refused"}': "0x10 1x20"
    'numaplace_reloads_total{node="n1",result="accepted"}': "0+1x40"
  quiet: 10m
  fires: 13m
  labels: {node: n1, severity: warning}
  summary: numaplace on n1 rejected its new configuration
- alert: NumaplaceSteeringRefused
  series: {'numaplace_steering_breaker_trips_total{node="n1"}': "0x60 1x9 2x9 3x9"}
  quiet: 80m
  fires: 83m
  labels: {node: n1, severity: warning}
  summary: Pods are rejected repeatedly on n1 while numaplace steers
- alert: NumaplaceSteeringOff
  id: on a node that is first scraped after its upgrade
  series: {'numaplace_steering_inactive{node="n1",reason="kubelet-not-tested"}': "_x5 1x20"}
  quiet: 14m
  fires: 16m
  labels: {node: n1, reason: kubelet-not-tested, severity: warning}
  summary: numaplace cannot steer the kubelet of n1 (kubelet-not-tested)
- alert: NumaplaceSteeringOff
  id: but not during a slow boot, or if steering is switched off
  series:
    'numaplace_steering_inactive{node="booting",reason="policy-unknown"}': "1x7 stale _x40"
    'numaplace_steering_inactive{node="on-purpose",reason="off"}': "1x50"
    'numaplace_steering_inactive{node="n1",reason="policy-unknown"}': "_x20 1x30"
  quiet: 15m
  fires: 31m
  labels: {node: n1, reason: policy-unknown, severity: warning}
  summary: numaplace cannot steer the kubelet of n1 (policy-unknown)
- alert: NumaplaceSteeringFailing
  series: {'numaplace_steering_failures_total{node="n1",reason="undelivered"}': "0x5 1x29 1+1x40"}
  quiet: 50m
  fires: 54m
  labels: {node: n1, reason: undelivered, severity: warning}
  summary: Steering on n1 fails repeatedly (undelivered)
- alert: NumaplaceFragmented
  series:
    'numaplace_allocatable{node="n1",resource="nvidia.com/gpu",numa_node="0"}': "4x40"
    'numaplace_allocatable{node="n1",resource="nvidia.com/gpu",numa_node="1"}': "4x40"
    'numaplace_allocated{node="n1",resource="nvidia.com/gpu",numa_node="0"}': "0x5 1x40"
    'numaplace_allocated{node="n1",resource="nvidia.com/gpu",numa_node="1"}': "0x5 2x40"
    'numaplace_largest_single_node_fit{node="n1",resource="nvidia.com/gpu"}': "4x5 3x40"
  quiet: 20m
  fires: 22m
  labels: {node: n1, resource: nvidia.com/gpu, size: "4", severity: info}
  summary: 4 devices of nvidia.com/gpu are free on n1, but not on one NUMA node
- alert: NumaplaceGateDown
  series:
    'up{job="monitoring/np-numaplace-gate",pod="a"}': "0x40"
    'up{job="monitoring/np-numaplace-gate",pod="b"}': "1x9 0x30"
  quiet: 14m
  fires: 16m
  labels: {severity: warning}
  summary: No replica of the numaplace gate responds
- alert: NumaplaceGateProblem
  series: {'numaplace_gate_problem{kind="certificate",pod="a"}': "0x4 1x20"}
  quiet: 14m
  fires: 16m
  labels: {kind: certificate, severity: warning}
  summary: The numaplace gate cannot keep its state current (certificate)
- alert: NumaplaceGateFailingOpen
  id: at the gate
  series: {'numaplace_gate_bindings_total{result="error",pod="a"}': "0x4 1+1x30"}
  quiet: 19m
  fires: 22m
  labels: {severity: warning}
  summary: Pods are bound without a check by the numaplace gate
- alert: NumaplaceGateFailingOpen
  id: at the API server
  series: {'apiserver_admission_webhook_fail_open_count{name="gate.numaplace.io"}': "0x4 1+1x30"}
  quiet: 19m
  fires: 22m
  labels: {severity: warning}
  summary: Pods are bound without a check by the numaplace gate
- alert: NumaplaceGateFailingOpen
  id: at an API server 1.38, which has both names of the counter
  series:
    'apiserver_admission_webhook_fail_open_count{name="gate.numaplace.io"}': "0x4 1+1x30"
    'apiserver_admission_webhook_fail_open_total{name="gate.numaplace.io"}': "0x4 1+1x30"
  quiet: 19m
  fires: 22m
  labels: {severity: warning}
  summary: Pods are bound without a check by the numaplace gate
- alert: NumaplaceGateFailingOpen
  id: at an API server that has only the new name
  series: {'apiserver_admission_webhook_fail_open_total{name="gate.numaplace.io"}': "0x4 1+1x30"}
  quiet: 19m
  fires: 22m
  labels: {severity: warning}
  summary: Pods are bound without a check by the numaplace gate
