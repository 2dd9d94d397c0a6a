# The remedies that applied.yaml lacks. tests/doctor/test_doctor_codes.py requires that each warning and problem of
# doctor is in one of the two files, and that the named tests exist.

# The remedies of assess, report, fit and the Events, each with the test that applies it.
commands and Events:
  "assess: a goal": tests/daemon/test_assess_round_trip.py::test_the_report_equals_the_estimate
  "assess: a goal under DRA or an aligning policy; nri.mode":
    tests/daemon/remedies/test_assess_remedies.py::test_the_values_leave_nothing_to_change
  "assess: relay.vendors":
    tests/daemon/test_assess_round_trip.py::test_only_the_gpus_are_promised_where_numaplace_cannot_attach
  "assess: gate.enabled false": tests/daemon/remedies/test_assess_remedies.py::test_the_optional_values_cause_no_finding
  "assess: the helm command": e2e/cluster/test_guide.py::test_the_command_of_assess_delivers_the_estimate_on_mixed_kubelets
  "assess: pack a service": e2e/cluster/test_fit_workloads.py
  "assess, report: host.topologyFile": tests/daemon/test_daemon_unknowns.py::test_a_topology_file_must_fit_the_flat_bus
  "assess, report: numaFrom":
    tests/daemon/test_daemon_unknowns.py::test_gpus_without_numa_nodes_lead_to_numa_from_and_not_to_pinning
  "assess, NUMASplit: an aligning policy for a plugin that is not attached":
    tests/daemon/remedies/test_split_remedies.py::test_an_aligning_policy_helps_where_numaplace_cannot_attach
  "fit, report: evict pods, or recreate the pod":
    tests/daemon/guarantee/test_guarantee.py::test_no_pod_is_worse_off_and_all_predictions_hold
  "fit: drain a node": tests/cli/test_cli_drain.py::test_no_choice_of_the_scheduler_strands_a_replica
  "fit, report, NUMASplit: an aligning policy for CPUs":
    tests/daemon/remedies/test_split_remedies.py::test_an_aligning_policy_brings_the_kubelets_cpus_to_the_gpus
  "fit, report, NUMASplit: constrain the claim": e2e/cluster/test_dra.py::test_the_documented_claim_keeps_gpus_together
  "fit, report: nri.mode for claimed devices":
    tests/daemon/features/pinning/test_daemon_held_devices.py::test_cpus_memory_and_vfs_follow_a_claimed_gpu
  "report: wait for alignment":
    tests/daemon/remedies/test_split_remedies.py::test_a_replacement_that_waits_gets_the_old_pods_devices
  "NUMASplit: evict pods": tests/daemon/remedies/test_split_remedies.py::test_evicting_the_listed_pods_makes_room
  "fit, NUMARejected: another request or policy, or evictions":
    tests/simulate/test_rejection_cause.py::test_each_advised_change_gets_the_pod_admitted
  "NUMANotSteered: request the marker": tests/daemon/remedies/test_doctor_remedies.py

# The findings of doctor, by check.
doctor:
  # tests/doctor and tests/daemon/test_daemon_unknowns.py have the node before and after.
  applied by another test:
    devices: [pci-bus-flat, devices-excluded]
    kubelet-config: [strategy-differs]

  # Read a log, start or restart a program, repair the host, or give doctor another option.
  changes no setting, label or pod:
    cluster: [topology-not-published]
    configuration: [no-resources]
    daemon:
      [handover-unlocked, handover-waiting, inotify-unavailable, not-ready, not-registered, not-running,
       open-files-near-limit, pod-resources-rate-limited, state-stale, state-unknown]
    devices: [devices-not-allocatable, devices-unhealthy]
    installation: [gate-failing, gate-unreachable, not-handed-back, plugins-stranded]
    kubelet-config:
      [file-changed, file-invalid, kubelet-not-tested, running-policy-differs, state-file-conflict,
       strategy-support-unknown]
    limits: [inotify-limits-low, inotify-unavailable, open-files-limit-low]
    nri: [all-cpus-isolated, runtime-disconnected]
    numa: [no-numa-nodes, one-numa-node]
    other-plugins: [allocated-devices-missing, duplicate-daemon]
    pod-resources: [call-failed, deadline-exceeded, not-implemented, rate-limited]
    pods-api: [call-failed]
    registration: [socket-missing, socket-not-listening]
    relay:
      [daemon-config-differs, further-stream, more-plugin-faults, more-registrations-parked, not-handed-back,
       plugin-exit-missed, plugin-fault, plugin-unavailable, plugin-unresponsive, socket-not-listening]
    steering: [daemon-config-differs, failed, model-contradicted, state-unknown, turns-overdue, unannounced-pods]

  # The described node has neither Helm nor a real API server, and its daemon runs in no pod.
  not applied, because it changes the cluster's objects or the daemon's pod:
    cluster:
      [api-server-not-used, fit-labels-stale, objects-dropped, topology-producer-conflict, topology-publish-failed,
       watch-disconnected]
    daemon: [cpu-starved]
    dra: [devices-not-located]
    installation:
      [affinity-policy-missing, fit-labels-abandoned, gate-missing, gate-unused, gate-without-namespaces,
       label-policy-missing, redirection-unused, upgrade-evicts, wait-without-gate]
    nri: [permission-denied]
    pod-resources: [permission-denied, socket-unreachable]
    pods-api: [permission-denied]
    registration: [directory-missing, directory-read-only, not-a-directory, not-a-socket, permission-denied]
    steering: [pods-denied, turns-forbidden]

  # Most of these need a fault or a history of pods.
  not applied, because no description causes the finding:
    cluster: [fit-labels-incomplete]
    daemon: [address-in-use, fallbacks-used]
    devices: [scan-failed]
    kubelet-config: [file-differs, setting-may-be-invalid]
    nri: [containers-degraded, cpuset-conflict]
    other-plugins: [unknown-devices]
    pod-resources: [slow-response]
    pods-api: [slow-response]
    relay: [bypassed-repeatedly, plugin-left-relay]
    steering:
      [circuit-breaker-open, marker-in-init-container, other-requests-may-come, policy-unknown, shared-cards,
       too-many, wait-ignored]
