"""The texts of ``--help``."""

from typing import NamedTuple

from kubectl_numaplace.vendors import POD_LABELS

VENDORS_IN_WORDS = " or ".join(", ".join(POD_LABELS).rsplit(", ", 1))

_OVERVIEW = """\
Shows where devices, CPUs and memory are on the NUMA nodes of your cluster, and diagnoses problems.

Usage: kubectl numaplace COMMAND [NODE...] [options]

Set it up, or remove it:
  assess         what numaplace would gain on these nodes, and the chart values to use
  doctor NODE    check the node from the daemon's pod, and suggest fixes
  kubelet-config NODE
                 the kubelet settings that align whole pods, checked against the running pods
  restart-plugins
                 restart vendors' device plugins on a node
  cleanup        after helm uninstall or rollback: restore the device plugins, and remove labels

Place a pod:
  explain POD    why a pod was rejected or has no exclusive CPUs; -f FILE before it is created
  fit REQUEST    which nodes could align a request now, and the pods to evict on the others
  affinity       the node affinity that prefers room on one NUMA node, for the pods of -f FILE

See the placement:
  nodes          each node's free resources, largest fit on one NUMA node and inactive features
  report         split containers, far NICs, and each node's balance
  inspect NODE   the devices, CPUs and memory of each container by NUMA node, live
  topology NODE  which GPUs and NICs share a PCIe switch

Investigate a node:
  config check   check the daemon's configuration file, and show the effective settings
  scenario NODE  the node's current state as a scenario file, for: numaplace simulate FILE
  logs NODE      the daemon's log: a line for each decision
  support NODE   the node's state, checks and log as one file for a bug report, without secrets
  version        the versions of this plugin and of the daemon

Examples:
  kubectl numaplace nodes
  kubectl numaplace explain train-7 -n ml
  kubectl numaplace fit nvidia.com/gpu=4,cpu=32
  kubectl numaplace inspect worker-1
  kubectl numaplace doctor --all-nodes"""

_OPTIONS = """\
Options:
  --node NODE             the same as NODE; may be repeated
  --all-nodes             every node that has a daemon. The commands for a node need a node or this, unless
                          only one node has a daemon
  -n, --namespace NAME    the daemon's namespace (default: $NUMAPLACE_NAMESPACE, or numaplace);
                          explain: the pod's
  -A, --all-namespaces    find daemons in all namespaces; without a NODE, query all of them
  -o, --output FORMAT     table, json or yaml
  -w, --watch [SECONDS]   inspect, nodes, fit, report: refresh continuously and print changes
  -l, --selector LABELS   the daemon's pods (default: app.kubernetes.io/name=numaplace)
  -c, --container NAME    the daemon's container (default: numaplace)
  --context, --kubeconfig, --as, --token and kubectl's other connection options
                          as in kubectl, but after the word numaplace
  -h, --help              help for a command

Exit codes: 0 success; 1 a failed check, or the daemon cannot be reached; 2 bad input or usage."""


class Help(NamedTuple):
    """The help of one command."""

    synopsis: str
    example: str
    description: str


COMMANDS = {
    "assess": Help(
        "assess [NODE...] [--strategy STRATEGY] [--sample N] [--timeout SECONDS] [--verbose]",
        "assess",
        """\
Replays the running pods under each setting that the nodes allow. Prints the gain of the best one, and
the helm command that applies it. --verbose adds the figures of each setting, and optional values. It
changes nothing.""",
    ),
    "explain": Help(
        "explain (POD | -f FILE) [NODE...]",
        "explain train-7 -n ml",
        """\
Shows why the kubelet rejected a pod: the container, the resources, the blocking pods and the smallest
changes that would help. For a pending pod, or the workloads in FILE (- is standard input), shows that
for each node. For a running pod, shows where it is and why a container has no exclusive CPUs. -n is the
namespace of the pod. Without permission to exec in the pods of the daemons, shows the cause from the
Events of the pod.
Exit code 1: no node would admit a pod of FILE, or the pod has no such Event.""",
    ),
    "nodes": Help(
        "nodes [NODE...]",
        "nodes -o json",
        """\
Shows the free resources of each node, the largest request that fits one NUMA node, the strategy, and
the inactive features. One daemon reads the state of the others; if they deny access, each node is
queried through kubectl exec, which takes longer.""",
    ),
    "fit": Help(
        "fit REQUEST [NODE...]",
        "fit nvidia.com/gpu=4,cpu=32,memory=64Gi",
        """\
Shows which nodes could align a container with this request now, taking all its resources from as few
NUMA nodes as the hardware allows. For the others, shows the fewest pods to evict. If no node has room,
prints the kubectl drain commands that free one by moving replicas, except with --watch. Nothing is
changed.
Exit code 1: no node could align it now.""",
    ),
    "affinity": Help(
        "affinity -f FILE [--goal pack|spread]",
        "affinity -f job.yaml",
        """\
Prints the preferred node affinity that matches the fit labels, for each workload in FILE (- is standard
input). From Kubernetes 1.30, the goals pack and spread add it to pods. Without permission to exec in
the pods of the daemons, it needs the command numaplace on this machine.
Exit code 1: no pod requests devices.""",
    ),
    "report": Help(
        "report [NODE...]",
        "report",
        """\
Shows the running containers that are on more NUMA nodes than they need, how old their pods are, and the
pods to evict before such a container could be aligned by a restart. Also shows GPUs with a far NIC,
and under the goal spread with steering or NRI, each node's balance and the pods to recreate.""",
    ),
    "inspect": Help(
        "inspect [NODE...]",
        "inspect worker-1 --watch",
        """\
Shows the allocation of a node, read live from its kubelet: each resource by NUMA node, and which
container holds which devices, CPUs and memory.""",
    ),
    "topology": Help(
        "topology [NODE...]",
        "topology worker-1",
        """\
Shows the PCIe distance between GPUs and NICs, with the levels of nvidia-smi topo -m.""",
    ),
    "doctor": Help(
        "doctor [NODE...] [--verbose]",
        "doctor --all-nodes",
        """\
Checks a node: sockets, the kubelet, NUMA nodes, devices, other plugins, the daemon. Each finding says
what to do.
Also checks the installation: pods that cannot be created, scheduled or started, redirected device
plugins, the binding gate, fit labels, admission policies, a stalled rollout, and whether an upgrade
evicts a pod. Nodes with equal reports are shown together. --verbose also shows the findings that
are ok. It changes nothing.
Exit code 1: there is a problem.""",
    ),
    "kubelet-config": Help(
        "kubelet-config NODE [--pin-memory | --no-pin-memory] [-f FILE]",
        "kubelet-config worker-1 >90-numa.conf",
        """\
Prints a drop-in file with which the node's kubelet aligns whole pods: the policy single-numa-node, the
scope pod, the static CPU manager, and a reserved CPU. The node keeps its memory policy, unless an option
changes it. With -f, takes the settings in FILE (- is standard input) instead. Checks that the kubelet would
start, and that the running pods would return from a drain under your goal. Prints the remaining steps on
standard error. It changes nothing.
Exit code 1: the settings would harm the kubelet or a pod.""",
    ),
    "config": Help(
        "config check [NODE...]",
        "config check worker-1 -o json",
        """\
Checks the configuration file of a daemon, and shows the effective settings.""",
    ),
    "scenario": Help(
        "scenario NODE",
        "scenario worker-1 >worker-1.yaml",
        """\
Prints the current state of the node as a scenario file, for what-if runs on your own machine: numaplace
simulate FILE.""",
    ),
    "logs": Help(
        "logs [NODE...] [options of kubectl logs]",
        "logs worker-1 --since 10m",
        """\
Shows the log of a daemon. Options that are not listed below go to kubectl logs; --follow needs one
node.""",
    ),
    "support": Help(
        "support [NODE...]",
        "support worker-1 >numaplace-support.txt",
        """\
Prints one text file for a bug report: versions, doctor, inspect, topology, the configuration, a
scenario, and the recent logs of the daemon and the gate. It has names of nodes, pods and devices. It
has no Secrets, and no environment variables, arguments or annotations of pods.
Exit code 1: a part is missing.""",
    ),
    "restart-plugins": Help(
        "restart-plugins [NODE...] [--vendor VENDORS]",
        "restart-plugins worker-1 --vendor nvidia,sriov",
        f"""\
Deletes pods of device plugins, which their DaemonSets recreate. Running workloads keep their devices.
Without a node: the plugins that are redirected to numaplace where no daemon relays them, as after helm
uninstall.
With nodes: all redirected plugins there.
With nodes and --vendor, a list of {VENDORS_IN_WORDS}: the plugins of these vendors that are not
redirected yet.
NVIDIA's plugin is not restarted beside a failed GPU, because it would offer that GPU again.
Exit code 1: a plugin was not restarted, or a node still lacks its devices.""",
    ),
    "cleanup": Help(
        "cleanup",
        "cleanup",
        """\
Completes an uninstallation or a rollback. Deletes the redirection policies of the chart whose daemons
have no relay, restarts the device plugins that are redirected to numaplace where no daemon relays them,
and removes the fit labels and NodeResourceTopology objects that no daemon keeps up to date. It also
restarts the plugins whose devices a killed daemon has certainly not handed back, and prints the command
for other plugins that may need a restart. Running workloads keep their devices. If an object may be in
use, or may not belong to numaplace, it is kept, and the command that deletes it is printed.
Exit code 1: a node still lacks its devices, or keeps stale labels or a stale object.""",
    ),
    "version": Help(
        "version [--client]",
        "version",
        """\
Shows the versions of this plugin and of a daemon; with --client, of the plugin alone.""",
    ),
}


def help_of(command: str) -> str:
    """Return the overview if there is no such command."""
    if command not in COMMANDS:
        return (
            f'{_OVERVIEW}\n\n{_OPTIONS}\n\nUse "kubectl numaplace COMMAND --help" for more about a command.'
        )
    synopsis, example, description = COMMANDS[command]
    return (
        f"Usage: kubectl numaplace {synopsis} [options]\n\n{description}\n\n"
        f"Example:\n  kubectl numaplace {example}\n\n{_OPTIONS}"
    )
