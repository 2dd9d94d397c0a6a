"""``numaplace affinity -f FILE``: the node affinity that the chart's policy adds to a manifest's pods."""

from __future__ import annotations

from argparse import ArgumentParser
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from numaplace.cli.console import Console, add_output_option, command_parser, file_text
from numaplace.cli.manifest import manifest_text
from numaplace.core.scheduling.affinity import Term, preferred_terms
from numaplace.simulate.scenario.manifests import parse_manifests


def parser() -> ArgumentParser:
    made = command_parser(
        "affinity",
        "Prints a preferred node affinity for each workload with devices in FILE. Add it to the pod's spec,\n"
        "and the scheduler prefers nodes that can align the pod. From Kubernetes 1.36, the chart's\n"
        "admission policy does this.",
        epilog="exit codes: 0 printed, 1 no pod requests devices, 2 bad input\n"
        "example: numaplace affinity -f job.yaml --goal spread\n"
        "see also: docs/scheduler.md",
    )
    made.add_argument(
        "-f", "--filename", metavar="FILE", type=Path, required=True, help="manifests; - is standard input"
    )
    made.add_argument(
        "--goal", choices=("pack", "spread"), default="pack", help="the chart's goal (default: pack)"
    )
    add_output_option(made, people="text")
    return made


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    manifests = parse_manifests(manifest_text(arguments.filename), source=str(arguments.filename))
    found = [
        {"kind": workload.kind, "name": workload.pod.name, "affinity": _affinity(terms)}
        for workload in manifests.workloads
        if (terms := preferred_terms(workload.pod, pack=arguments.goal == "pack"))
    ]
    if arguments.output != "text":
        console.say_result({"workloads": found}, arguments.output)
    elif found:
        console.say("\n---\n".join(map(_text, found)))
    else:
        console.warn(f"numaplace: {arguments.filename}: no pod requests devices")
    return 0 if found else 1


def _text(found: dict[str, Any]) -> str:
    return f"# {found['kind']} {found['name']}\n{file_text({'affinity': found['affinity']}, 'yaml')}"


def _affinity(terms: Sequence[Term]) -> dict[str, Any]:
    def expressions(term: Term) -> list[dict[str, Any]]:
        return [
            *({"key": key, "operator": "Gt", "values": [str(n - 1)]} for key, n in term.at_least.items()),
            *({"key": key, "operator": "In", "values": [str(n)]} for key, n in term.exactly.items()),
        ]

    preferred = [
        {"weight": one.weight, "preference": {"matchExpressions": expressions(one)}} for one in terms
    ]
    return {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}
