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
  "assess, report: host.topologyFile": tests/daemon/test_daemon_unknowns.py::test_a_topology_file_must_fit_the_flat_bus
  "assess, report: numaFrom":
    tests/daemon/test_daemon_unknowns.py::test_gpus_without_numa_nodes_lead_to_numa_from_and_not_to_pinning
  "assess, NUMASplit: an aligning policy for a plugin that is not attached":
    tests/daemon/remedies/test_split_remedies.py::test_an_aligning_policy_helps_where_numaplace_cannot_attach
  "fit, report: evict pods, or recreate the pod":
    tests/daemon/guarantee/test_guarantee.py::test_no_pod_is_worse_off_and_all_predictions_hold
  "assess, fit: drain a node": tests/cli/test_cli_drain.py::test_no_choice_of_the_scheduler_strands_a_replica
  "fit, report, NUMASplit: an aligning policy for CPUs":
    tests/daemon/remedies/test_split_remedies.py::test_an_aligning_policy_brings_the_kubelets_cpus_to_the_gpus
  "fit, report, NUMASplit: constrain the claim": e2e/cluster/test_dra.py::test_the_documented_claim_keeps_gpus_together
  "fit, report: nri.mode for claimed devices":
    tests/daemon/features/pinning/test_daemon_held_devices.py::test_cpus_memory_and_vfs_follow_a_claimed_gpu
  "report: recreate pods for the balance": tests/daemon/remedies/test_balance_remedy.py::test_recreating_the_named_pods
  "report: wait for alignment":
    tests/daemon/remedies/test_split_remedies.py::test_a_replacement_that_waits_gets_the_old_pods_devices
  "NUMASplit: evict pods": tests/daemon/remedies/test_split_remedies.py::test_evicting_the_listed_pods_makes_room
  "fit, NUMARejected: another request or policy, or evictions":
    tests/simulate/test_rejection_cause.py::test_each_advised_change_gets_the_pod_admitted
  "NUMANotSteered: each remedy": tests/daemon/remedies/test_doctor_remedies.py

# Other tests that apply a remedy of doctor, each with its findings. Advice may have alternatives that no test applies,
# such as a mount instead of a key.
doctor's tests:
  tests/chart/test_chart_render_remedies.py::test_an_upgrade_restores_the_deleted_object:
    [installation affinity-policy-missing, installation gate-missing, installation label-policy-missing]
  tests/chart/test_chart_render_remedies.py::test_enabling_the_gate:
    [installation affinity-policy-missing, installation wait-without-gate]
  tests/doctor/test_doctor_remedies_on_the_host.py::test_the_advised_key_corrects_the_path:
    [devices scan-failed, pod-resources socket-unreachable, registration directory-missing,
     registration not-a-directory, registration socket-missing]
  tests/doctor/test_doctor_remedies_on_the_host.py::test_a_deadline_of_more_than_twice_the_printed_time_is_enough:
    [pod-resources slow-response, pods-api slow-response]
  tests/doctor/test_doctor_remedies_on_the_host.py::test_removing_a_doubtful_feature_gate:
    [kubelet-config setting-may-be-invalid]
  tests/doctor/test_doctor_hugepages.py::test_each_remedy_removes_the_warning:
    [numa hugepages-missing]
  tests/doctor/test_doctor_overcommit.py::test_each_remedy_removes_the_warning:
    [numa memory-overcommitted]
  tests/doctor/test_doctor_configz.py::test_a_file_that_a_flag_overrides_is_reported:
    [kubelet-config file-differs]
  tests/doctor/test_doctor_pinned_memory.py::test_small_init_containers_remove_the_warning:
    [kubelet-config restart-stops-pods]
  tests/doctor/test_doctor_plugins_daemon.py::test_something_else_at_the_address:
    [daemon address-in-use]
  tests/doctor/test_doctor_plugins_daemon.py::test_a_silent_program_at_the_address:
    [daemon endpoints-slow]
  tests/doctor/test_doctor_plugins_daemon.py::test_devices_that_are_not_numaplaces:
    [other-plugins unknown-devices]
  tests/daemon/features/pinning/test_daemon_held_devices.py::test_the_advised_permission_locates_the_devices:
    [dra devices-not-located]
  tests/doctor/test_doctor_remedies_on_the_host.py::test_removing_the_directory_in_place_of_the_socket:
    [registration not-a-socket]
  tests/doctor/test_doctor_remedies_on_the_host.py::test_mounting_the_directory_read_write:
    [registration directory-read-only]
  tests/doctor/test_doctor_remedies_for_the_gate.py::test_the_permission_for_namespaces_needs_no_restart:
    [installation gate-without-namespaces]
  tests/daemon/remedies/test_history_remedies.py::test_a_longer_deadline_outlasts_a_slow_kubelet:
    [daemon fallbacks-used]
  tests/daemon/remedies/test_history_remedies.py::test_only_one_component_sets_cpusets:
    [nri cpuset-conflict]
  tests/daemon/remedies/test_history_remedies.py::test_a_redirected_plugin_cannot_bypass_numaplace:
    [relay bypassed-repeatedly]
  tests/daemon/remedies/test_history_remedies.py::test_a_plugin_that_has_left_the_relay_is_attached_or_redirected_again:
    [relay plugin-left-relay]
  tests/daemon/remedies/test_history_remedies.py::test_steering_with_the_gate_spares_a_larger_pod:
    [steering circuit-breaker-open]
  tests/daemon/remedies/test_balance_remedy.py::test_recreating_the_named_pods:
    [numa pods-not-spread]
  tests/daemon/remedies/test_limit_remedies.py::test_deleting_an_oversized_pod:
    [cluster objects-dropped]
  tests/daemon/remedies/test_limit_remedies.py::test_a_restart_reads_the_pod_that_a_deleted_one_had_displaced:
    [cluster objects-dropped]
  tests/daemon/remedies/test_limit_remedies.py::test_deleting_a_dropped_resource_slice:
    [cluster objects-dropped]
  e2e/test_busy_node.py::test_a_starved_daemon_places_pods_as_on_an_idle_node:
    [daemon cpu-starved]
  e2e/cluster/test_fit_labels.py::test_a_pod_runs_on_the_node_that_can_align_it:
    [steering pods-denied]
  # The following tests see the finding go, but do not compare the findings of other checks.
  e2e/cluster/test_guide.py::test_going_back_with_kubectl_apply_leaves_every_node_its_devices:
    [installation fit-labels-abandoned, installation gate-unused, installation plugins-stranded,
     installation redirection-unused]
  tests/daemon/test_daemon_unknowns.py::test_a_topology_file_must_fit_the_flat_bus:
    [devices pci-bus-flat]
  tests/doctor/test_doctor_devices.py::test_a_whole_card_that_is_left_out_is_named_with_the_key:
    [devices devices-excluded]
  tests/doctor/test_doctor_kubelet_config.py::test_the_printed_kubelet_options_have_numaplaces_weights:
    [kubelet-config strategy-differs]
  # Only for the reason "shared", and judged by the metric of the same containers.
  tests/daemon/features/pinning/test_daemon_nri_life.py::test_a_container_without_its_cpus_is_reported_until_it_has_them:
    [nri containers-degraded]
  # Judged by the daemon's list of split pods.
  tests/daemon/features/pinning/test_daemon_nri_recipe.py::test_a_split_pod_is_listed_while_it_runs_and_recreating_it_helps:
    [nri pods-split]
  tests/daemon/features/pinning/test_daemon_exclusive_label.py::test_each_remedy_of_a_hint_removes_it:
    [nri databases-unpinned, nri label-changed, nri label-without-effect]

# The remaining findings of doctor, by check.
doctor:
  # Read a log, start or restart a program, repair the host, or give doctor another option.
  changes no setting, label or pod:
    cluster: [topology-not-published]
    configuration: [no-resources]
    daemon:
      [handover-unlocked, handover-waiting, inotify-unavailable, not-ready, not-registered, not-running,
       open-files-near-limit, pod-resources-rate-limited, state-stale, state-unknown]
    devices: [devices-not-allocatable, devices-unhealthy]
    installation: [gate-failing, gate-timeout, gate-unreachable, not-handed-back]
    kubelet-config:
      [file-changed, file-invalid, kubelet-not-tested, running-policy-differs, state-file-conflict,
       strategy-support-unknown]
    limits: [inotify-limits-low, inotify-unavailable, open-files-limit-low]
    nri: [all-cpus-isolated, runtime-disconnected]
    numa: [no-numa-nodes, one-numa-node]
    other-plugins: [allocated-devices-missing, duplicate-daemon]
    pod-resources: [call-failed, deadline-exceeded, not-implemented, rate-limited]
    pods-api: [call-failed]
    registration: [socket-not-listening]
    relay:
      [daemon-config-differs, further-stream, more-plugin-faults, more-registrations-parked, not-handed-back,
       plugin-exit-missed, plugin-fault, plugin-unavailable, plugin-unresponsive, socket-not-listening]
    steering: [daemon-config-differs, failed, model-contradicted, state-unknown, turns-overdue, unannounced-pods]

  # tests/chart/test_chart_render_remedies.py checks that they share their advice, and renders its value.
  not applied, because it needs a host with SELinux or AppArmor:
    nri: [permission-denied]
    pod-resources: [permission-denied]
    pods-api: [permission-denied]
    registration: [permission-denied]
