"""The rows about the daemons' work: decisions, devices, the kubelet and the API server."""

from hack.dashboard.panels import GREEN, RED, Panel, Row
from hack.dashboard.queries import (
    AGE,
    CONNECTED,
    HERE,
    OURS,
    RATE,
    REGISTERED,
    SERVED_ELSEWHERE,
    STALE_SECONDS,
    by_node,
    duration,
    per_second,
    without,
)

NODE = {"node": "Node"}
OF_DAEMONS = f"and on (job, instance) numaplace_build_info{{{HERE}}}"
"""Without the chart's monitors, other programs may share the daemons' job."""

DECISIONS = Row(
    "Decisions",
    (
        Panel(
            "timeseries",
            "Decisions by outcome",
            "placed: chosen by the strategy. all: all offered devices were requested. no-topology: the "
            "devices have no NUMA node. fallback: see the reasons.",
            {"{{outcome}}": per_second("numaplace_decisions_total", "outcome", where=OURS)},
            "ops",
            width=6,
            stacked=True,
        ),
        Panel(
            "timeseries",
            "Decisions by strategy",
            "The strategy of each decision, and how often the scores changed the NUMA node (KEP-6007).",
            {
                "{{strategy}}": per_second("numaplace_decisions_total", "strategy", where=OURS),
                "{{numa_allocation_strategy}}: scores decided": per_second(
                    "numaplace_numa_score_selection_total", "numa_allocation_strategy"
                ),
            },
            "ops",
            width=6,
        ),
        Panel(
            "timeseries",
            "Decisions by number of NUMA nodes",
            "Decisions by whether all their devices are on one NUMA node. A large request needs several, "
            "and its container does not count as split.",
            {
                legend: per_second(
                    "numaplace_alignments_total", "alignment", where=f'{OURS},alignment="{value}"'
                )
                for legend, value in (("one", "one-node"), ("several", "split"))
            },
            "ops",
            width=6,
            stacked=True,
        ),
        Panel(
            "timeseries",
            "Fallbacks by reason",
            "stale: PodResources did not respond in time. snapshot: no state was known yet. deadline: too "
            "slow. invalid-request: the kubelet's request was invalid. error, invalid-answer: bugs, please "
            "report them.",
            {"{{reason}}": per_second("numaplace_fallbacks_total", "reason", where=OURS)},
            "ops",
            width=6,
            stacked=True,
        ),
        Panel(
            "timeseries",
            "Decision latency",
            "From the kubelet's request to the response. The kubelet admits no other pod meanwhile. The "
            "default deadline is 0.2 s; buckets end at 0.5 s.",
            {"p50": duration(0.5), "p90": duration(0.9), "p99": duration(0.99)},
            "s",
            width=6,
            steps=((None, GREEN), (0.2, RED)),
        ),
        Panel(
            "timeseries",
            "GPUs with NICs, by PCIe level",
            "Running containers with GPUs and NICs, by their most distant pair. GPUDirect RDMA works up to "
            "PXB by default, and on Grace up to NODE.",
            {"{{level}}": f"sum by (level) ({by_node('numaplace_paired_containers', 'level')})"},
            width=6,
            stacked=True,
            decimals=0,
        ),
        Panel(
            "timeseries",
            "GPUs by link to a NIC",
            "far: the machine has a nearer NIC. shared: another GPU uses the port, although a near port has "
            "no GPU. unknown: the PCI bus is flat. kubectl numaplace report lists the pods.",
            {"{{link}}": f"sum by (link) ({by_node('numaplace_gpus_with_nics', 'link')})"},
            width=6,
            stacked=True,
            decimals=0,
        ),
        Panel(
            "table",
            "Slowest nodes, p99 of the last hour",
            "The ten nodes with the slowest decisions. A common cause is a busy kubelet.",
            # A node without decisions has the quantile NaN.
            {"p99": f"topk(10, {duration(0.99, 'node', window='1h')} > 0)"},
            "s",
            width=6,
            columns=NODE,
        ),
    ),
)


DEVICES = Row(
    "Devices",
    (
        Panel(
            "timeseries",
            "Devices by health",
            "Devices that are offered to the kubelets.",
            {
                "{{resource}}: {{health}}": "sum by (resource, health) "
                f"({by_node('numaplace_devices', 'resource', 'health', where=OURS)})"
            },
            width=12,
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Device problems",
            "Devices that were found but are not offered, including PFs; nodes where no device matches, or "
            "the last scan failed. Also devices that form no pairs, and nodes that cannot write device-info "
            "files. The daemon's log has the cause.",
            {
                "{{resource}}: excluded": "sum by (resource) "
                f"({by_node('numaplace_devices_left_out', 'resource', where=OURS)})",
                "{{resource}}: nodes without devices": "sum by (resource) "
                f"({by_node('numaplace_selectors_unmatched', 'resource', where=OURS)})",
                "{{resource}}: nodes with a failed scan": "sum by (resource) "
                f"({by_node('numaplace_device_scan_failed', 'resource', where=OURS)})",
                "{{resource}}: without a PCI path": "sum by (resource) "
                f"({by_node('numaplace_devices_without_pci_path', 'resource', where=OURS)})",
                "{{resource}}: nodes without device info": "sum by (resource) "
                f"({by_node('numaplace_device_info_failed', 'resource', where=OURS)})",
            },
            width=12,
            decimals=0,
        ),
    ),
)


RELAY = Row(
    "Vendor plugins (relay)",
    (
        Panel(
            "timeseries",
            "Connected plugins",
            "Relayed resources whose vendor plugin is connected, summed over all nodes.",
            {
                "{{resource}}: connected": f"sum by (resource) ({CONNECTED})",
                "{{resource}}: relayed": f"count by (resource) ({CONNECTED})",
                "{{resource}}: attached": f"sum by (resource) (numaplace_vendor_attached{{{OURS}}})",
                "{{resource}}: not attached, {{reason}}": "sum by (resource, reason) "
                f"(numaplace_vendor_attach_obstacle{{{OURS}}})",
                "stranded": f"sum(numaplace_vendor_stranded{{{HERE}}})",
            },
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Outages, rejected lists and registrations",
            "Per 5 minutes: exits and restarts of redirected plugins, rejected device lists (above the "
            "kubelet's limit of 4 MiB, or unreadable), and registrations by result. The node's /relay "
            "endpoint shows why a registration is parked. A bypass is an allocation without a call to the "
            "attached daemon.",
            {
                "outages {{resource}}": "sum by (resource) "
                f"(increase(numaplace_vendor_outages_total{{{OURS}}}[5m]))",
                "bypasses {{resource}}": "sum by (resource) "
                f"(increase(numaplace_vendor_bypasses_total{{{OURS}}}[5m]))",
                "rejected lists {{resource}}": "sum by (resource) "
                f"(increase(numaplace_vendor_lists_refused_total{{{OURS}}}[5m]))",
                "registrations {{result}}": "sum by (result) "
                f"(increase(numaplace_vendor_registrations_total{{{HERE}}}[5m]))",
            },
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Vendor preferences",
            "Decisions for which the preference of a vendor plugin was requested. failed and late: "
            "numaplace chose instead.",
            {"{{result}}": per_second("numaplace_vendor_choices_total", "result", where=OURS)},
            "ops",
            stacked=True,
        ),
    ),
)


RUNTIME = Row(
    "Container runtime (NRI)",
    (
        Panel(
            "timeseries",
            "Connected runtimes",
            "Nodes with nri.mode, by whether their container runtime is connected. Also, per 5 minutes: "
            "disconnections, including restarts of the runtime, and responses that were not ok.",
            {
                "connected": f"sum({by_node('numaplace_nri_connected')})",
                "not connected": without(by_node("numaplace_nri_connected")),
                "inactive": f"sum({by_node('numaplace_nri_inactive')})",
                "disconnections": f"sum(increase(numaplace_nri_disconnections_total{{{HERE}}}[5m]))",
                "responses: {{outcome}}": "sum by (outcome) "
                f'(increase(numaplace_nri_answers_total{{{HERE},outcome!="ok"}}[5m]))',
            },
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Containers with devices, by result",
            "pinned: the container runs on the CPUs of its devices' NUMA nodes. no-room: those CPUs are "
            "already requested. others: another component sets its CPUs.",
            {"{{result}}": per_second("numaplace_nri_containers_total", "result")},
            "ops",
            stacked=True,
        ),
        Panel(
            "timeseries",
            "Degraded containers",
            "With nri.mode exclusive: containers that lack the CPUs or memory of their spec, by reason; and "
            "those whose plan took too long, in 5 minutes.",
            {
                "{{reason}}": f"sum by (reason) ({by_node('numaplace_nri_degraded_containers', 'reason')})",
                "without a plan": f"sum(increase(numaplace_nri_fallbacks_total{{{HERE}}}[5m]))",
            },
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Shared and exclusive CPUs",
            "With nri.mode exclusive: the number of shared and of exclusive CPUs.",
            {"{{use}}": f"sum by (use) ({by_node('numaplace_nri_cpus', 'numa_node', 'use')})"},
            stacked=True,
            decimals=0,
            width=12,
        ),
        Panel(
            "timeseries",
            "Responses to the runtime",
            "The p99 latency of CreateContainer, during which the runtime starts no other container.",
            {
                "p99": "histogram_quantile(0.99, sum by (le) "
                f"(rate(numaplace_nri_answer_duration_seconds_bucket{{{HERE},"
                f'method="CreateContainer"}}[{RATE}])))',
            },
            "s",
            width=12,
        ),
    ),
)


KUBELET = Row(
    "Kubelet and daemon",
    (
        Panel(
            "timeseries",
            "Age of the allocation state, ten oldest",
            "Usually below config.pollInterval (5 s). It grows when the kubelet's PodResources API does not "
            "respond.",
            {"{{node}}": f"topk(10, {AGE})"},
            "s",
            steps=((None, GREEN), (STALE_SECONDS, RED)),
        ),
        Panel(
            "timeseries",
            "PodResources calls",
            "By gRPC status code. All clients of a node share a limit of 100 calls per second.",
            {
                "{{method}} {{code}}": "sum by (method, code) "
                f"(rate(numaplace_podresources_calls_total{{{HERE}}}[{RATE}]))"
            },
            "ops",
        ),
        Panel(
            "timeseries",
            "Registered resources",
            "Resources that the daemons serve, those registered with the kubelet, and those that another "
            "device plugin serves, summed over all nodes.",
            {
                "{{resource}}: registered": f"sum by (resource) ({REGISTERED})",
                "{{resource}}: served": f"count by (resource) ({REGISTERED})",
                "{{resource}}: by another plugin": f"sum by (resource) ({SERVED_ELSEWHERE} > 0)",
            },
            decimals=0,
        ),
        Panel(
            "timeseries",
            "Registrations, task restarts and reloads",
            "Per 5 minutes: registrations by result (each kubelet restart causes one), restarted daemon "
            "tasks and configuration reloads. Also daemons that are not serving normally, by handover "
            "state, nodes without inotify, and nodes whose watchdog has killed a daemon within an hour. "
            "Also responses that lack a container's variables. "
            "Starved decisions have waited for a CPU. All should be rare.",
            {
                "registrations {{result}}": "sum by (result) "
                f"(increase(numaplace_registrations_total{{{OURS}}}[5m]))",
                "restarted {{task}}": "sum by (task) "
                f"(increase(numaplace_task_restarts_total{{{HERE}}}[5m]))",
                "reloads {{result}}": f"sum by (result) (increase(numaplace_reloads_total{{{HERE}}}[5m]))",
                "variables omitted: {{reason}}": "sum by (reason) "
                f"(increase(numaplace_variables_omitted_total{{{HERE}}}[5m]))",
                "daemons {{state}}": f'sum by (state) (numaplace_handover_state{{{HERE},state!="serving"}})',
                "starved decisions": f"sum(increase(numaplace_starved_decisions_total{{{OURS}}}[5m]))",
                "nodes without inotify": without(by_node("numaplace_inotify_available")),
                "nodes with a watchdog kill": "count(time() - "
                f"({by_node('numaplace_watchdog_last_kill_timestamp_seconds')} > 0) < 3600)",
            },
        ),
        Panel(
            "timeseries",
            "Daemon memory",
            "Resident memory. The chart's limit is 256 MiB.",
            {
                "largest": f"max(process_resident_memory_bytes{{{HERE}}} {OF_DAEMONS})",
                "average": f"avg(process_resident_memory_bytes{{{HERE}}} {OF_DAEMONS})",
            },
            "bytes",
        ),
        Panel(
            "timeseries",
            "Daemon CPU",
            "In cores. Idle daemons use less than 0.005.",
            {
                "largest": f"max(rate(process_cpu_seconds_total{{{HERE}}}[{RATE}]) {OF_DAEMONS})",
                "average": f"avg(rate(process_cpu_seconds_total{{{HERE}}}[{RATE}]) {OF_DAEMONS})",
            },
        ),
    ),
)


API_SERVER = Row(
    "API server",
    (
        Panel(
            "timeseries",
            "Pod watches",
            "Daemons that use the API server. Without a connection, they know less about pod requests and "
            "send no Events.",
            {
                "connected": f"sum({by_node('numaplace_cluster_watch_connected')})",
                "not connected": without(by_node("numaplace_cluster_watch_connected")),
            },
            stacked=True,
            decimals=0,
            width=6,
        ),
        Panel(
            "timeseries",
            "Lists and watches",
            "By HTTP status, or UNAVAILABLE, DECODE, CREDENTIALS. Watches expire every few minutes; lists "
            "should be rare. 403: RBAC lacks list and watch of pods.",
            {
                "{{call}} {{code}}": "sum by (call, code) "
                f"(rate(numaplace_cluster_watch_calls_total{{{HERE}}}[{RATE}]))"
            },
            "reqps",
            width=6,
        ),
        Panel(
            "timeseries",
            "Events on pods",
            "sent. duplicate: the API server already has it. failed: rejected, or abandoned after 10 "
            "minutes. dropped: more than 256 were queued.",
            {"{{result}}": per_second("numaplace_events_total", "result")},
            "reqps",
            stacked=True,
            width=6,
        ),
        Panel(
            "timeseries",
            "Rejected pods",
            "Pods that a kubelet rejected. explained and changed: the pod has an Event with the cause. "
            "mismatch: the model would have admitted the pod.",
            {"{{result}}": per_second("numaplace_rejections_total", "result")},
            "reqps",
            stacked=True,
            width=6,
        ),
        Panel(
            "timeseries",
            "Requests for DRA objects",
            "Requests for ResourceSlices, DeviceClasses and ResourceClaims. 403 is a missing permission.",
            {"{{code}}": per_second("numaplace_dra_calls_total", "code")},
            "reqps",
            stacked=True,
            width=6,
        ),
        Panel(
            "timeseries",
            "Pods with unlocated claims",
            "Pods whose claimed devices have no known NUMA node, so that nothing is placed beside them.",
            {"pods": f"sum({by_node('numaplace_dra_unlocated_pods')})"},
            width=6,
        ),
        Panel(
            "timeseries",
            "Dropped objects",
            "Pods and DRA objects that exceed a daemon's limits. Decisions do not count them.",
            {"{{kind}}": f"sum by (kind) (numaplace_cluster_dropped_objects{{{HERE}}})"},
            decimals=0,
            width=6,
        ),
        Panel(
            "timeseries",
            "Writes for schedulers",
            "Writes of Nodes' fit labels and of NodeResourceTopology objects. failed: the daemon's log has "
            "the cause. other-producer: another component writes the object, so numaplace has stopped.",
            {
                "labels {{result}}": per_second("numaplace_fit_label_writes_total", "result"),
                "topology {{result}}": per_second("numaplace_node_resource_topology_writes_total", "result"),
            },
            "reqps",
            stacked=True,
            width=6,
        ),
    ),
)
