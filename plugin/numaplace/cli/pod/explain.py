"""``numaplace explain``: shows why a pod is placed where it is, or why it is rejected.

The pod is either part of a simulated scenario, or comes from a manifest and is checked against live nodes.
"""

import asyncio
import os
import re
from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from numaplace.api.nri import NriStatus
from numaplace.api.rejections import RejectedPod, Rejections
from numaplace.cli.console import Console, command_parser
from numaplace.cli.fleet.daemons import add_fleet_options, local_daemon, read_fleet
from numaplace.cli.output.progress import Progress
from numaplace.cli.output.streaming import say_streamed
from numaplace.cli.pod.explain_live import explain_live, live_document, live_text
from numaplace.cli.pod.explain_output import as_document, as_text
from numaplace.cli.pod.manifest import manifest_text
from numaplace.simulate.scenario.load import load_scenario
from numaplace.simulate.scenario.manifests import parse_manifests
from numaplace.simulate.scenario.records import DEFAULT_NAMESPACE
from numaplace.simulate.simulator.explain import explain
from numaplace.simulate.simulator.unmarked import marker_notes
from numaplace.util.errors import InputError

_POD_NAME = re.compile(r"(pods?/)?[a-z0-9][-a-z0-9]*")


def parser() -> ArgumentParser:
    command = command_parser(
        "explain",
        "Shows why a pod is admitted or rejected: the container, the resources, the blocking pods, and\n"
        "the smallest changes that would help. With FILE, runs a scenario up to one pod and also shows\n"
        "each resource's hints and scores. With -f, explains manifests on live nodes.",
        epilog="exit codes: 0 success, 1 no node would admit a new pod of -f, 2 bad input\n"
        "example: numaplace explain docs/examples/scenario.yaml --pod infer",
    )
    source = command.add_mutually_exclusive_group(required=True)
    source.add_argument("file", metavar="FILE", nargs="?", type=Path, help="the scenario, YAML or JSON")
    source.add_argument(
        "-f",
        "--filename",
        metavar="MANIFEST",
        type=Path,
        help="pods or workloads, as for kubectl apply or from kubectl get; - is standard input. If --daemons "
        "is - too, its input comes first, then a line ---, then the manifest",
    )
    command.add_argument("--pod", metavar="NAME", help="the scenario's pod (default: the last one created)")
    command.add_argument("-n", "--namespace", metavar="NAME", help="with -f: for objects without a namespace")
    add_fleet_options(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    if arguments.filename is not None:
        return _live(arguments, console)
    if arguments.daemons or arguments.config or arguments.namespace:
        raise InputError("--daemons, --config and --namespace need -f MANIFEST instead of a scenario")
    if _POD_NAME.fullmatch(str(arguments.file)) and not os.path.lexists(arguments.file):
        raise InputError(
            f"{arguments.file}: no such scenario file; for a pod of a cluster, use kubectl numaplace explain "
            f"{arguments.file}"
        )
    scenario = load_scenario(arguments.file)
    notes = (*scenario.notes, *marker_notes(scenario))
    for note in notes:
        console.warn(f"note: {note}")
    explanation = explain(scenario, arguments.pod)
    if arguments.output != "table":
        console.say_result(as_document(explanation) | {"notes": notes}, arguments.output)
    else:
        console.say(as_text(explanation, colour=console.colour))
    return 0


def _live(arguments: Namespace, console: Console) -> int:
    if arguments.pod:
        raise InputError("--pod needs a scenario: -f explains all pods of the manifest")
    fleet = None
    if arguments.daemons == str(arguments.filename) == "-":
        fleet = read_fleet(arguments, console)
    text = manifest_text(arguments.filename)
    namespace = arguments.namespace or DEFAULT_NAMESPACE
    manifests = parse_manifests(text, source=str(arguments.filename), namespace=namespace)
    for note in manifests.notes:
        console.warn(f"numaplace: {note}")
    nodes = read_fleet(arguments, console) if fleet is None else fleet
    records: dict[str, RejectedPod] = {}
    nri = None
    if arguments.daemons is None:
        daemon = local_daemon(arguments, console)
        if rejections := asyncio.run(daemon.read(Rejections)):
            records = {record.uid: record for record in rejections.pods}
        if any(workload.node for workload in manifests.workloads):
            nri = asyncio.run(daemon.read(NriStatus))
    with closing(Progress(console, len(nodes))) as progress:
        found = explain_live(manifests.workloads, nodes, records, nri=nri, advance=progress.advance)
    if arguments.output != "table":
        say_streamed(console, {"notes": manifests.notes, "pods": map(live_document, found)}, arguments.output)
    else:
        for number, pod in enumerate(found):
            console.say(("\n" if number else "") + live_text(pod, colour=console.colour))
    return 1 if any(one.unplaceable for one in found) else 0
