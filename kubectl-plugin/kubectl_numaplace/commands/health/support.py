"""``support``: one text file for a bug report.

The file has only named fields of Kubernetes objects. A whole pod would show its variables and arguments, and
a copy of both in an annotation. Messages stay out of the file too, because kubectl's can quote whole objects.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from kubectl_numaplace import __version__
from kubectl_numaplace.commands.health.examination import Examination
from kubectl_numaplace.commands.node import attempt, query_of, run_and_print
from kubectl_numaplace.console import Result, message
from kubectl_numaplace.kubectl import Limit
from kubectl_numaplace.records.daemons import Daemon
from kubectl_numaplace.remote import LOG_SECONDS, Query
from kubectl_numaplace.session import Session

_TAIL = ("--tail", "5000")
_NODE_COLUMNS = {
    "NAME": ".metadata.name",
    "KUBELET": ".status.nodeInfo.kubeletVersion",
    "RUNTIME": ".status.nodeInfo.containerRuntimeVersion",
    "OS": ".status.nodeInfo.osImage",
    "KERNEL": ".status.nodeInfo.kernelVersion",
}
_POD_COLUMNS = {
    "NAME": ".metadata.name",
    "NODE": ".spec.nodeName",
    "PHASE": ".status.phase",
    "READY": ".status.containerStatuses[*].ready",
    "IMAGE": ".status.containerStatuses[*].image",
    "RESTARTS": ".status.containerStatuses[*].restartCount",
    "LAST_EXIT": ".status.containerStatuses[*].lastState.terminated.reason",
}

_Sections = Iterator[tuple[str, Result]]


def support(session: Session) -> int:
    nodes, console = session.selected_nodes(), session.console
    examination = Examination(session)
    session.report_unread()
    console.say(f"kubectl numaplace v{__version__}, {time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime())}")
    code = console.show(_joined(_cluster_sections(session, examination, nodes)))
    console.say("")
    return max(
        code, run_and_print(session, lambda daemon: _joined(_node_sections(session, examination, daemon)))
    )


def _cluster_sections(session: Session, examination: Examination, nodes: Sequence[str]) -> _Sections:
    run = session.kubectl.run
    yield "Kubernetes", run("version")
    yield "nodes", run("get", "nodes", *nodes, _columns(_NODE_COLUMNS))
    for namespace in sorted({daemon.namespace for daemon in session.cluster.daemons()}):
        daemons = ("--namespace", namespace, "--selector", session.arguments.selector)
        gate = ("--namespace", namespace, "--selector", session.cluster.gate_selector)
        yield f"daemons in {namespace}", run("get", "pods", *daemons, _columns(_POD_COLUMNS))
        yield f"gate in {namespace}", run("get", "pods", *gate, _columns(_POD_COLUMNS))
        try:
            log = run("logs", *gate, "--prefix", *_TAIL, limit=Limit(LOG_SECONDS))
        except TimeoutError:
            log = Result(1, err=message(f"a node of the gate did not respond in {LOG_SECONDS} s"))
        yield f"log of the gate in {namespace}", log
    yield "cluster objects", Result(0, "\n".join(examination.objects))


def _node_sections(session: Session, examination: Examination, daemon: Daemon) -> _Sections:
    remote = session.remote
    queries: dict[str, Query] = {
        "doctor": lambda one: examination.of(one, "-o", "json"),
        "inspect": query_of(session, "inspect", "-o", "json"),
        "topology": query_of(session, "topology", "-o", "json"),
        "config": query_of(session, "config", "-o", "json"),
        "scenario": query_of(session, "scenario"),
    }
    version = attempt(lambda: remote.run(daemon, "version"))
    yield f"{daemon.node}: version", version
    for title, query in queries.items():
        # On a node that hangs, each further command would take its whole limit.
        yield f"{daemon.node}: {title}", Result(1) if version.code else attempt(partial(query, daemon))
    log = attempt(lambda: remote.log(daemon, *_TAIL))
    yield f"{daemon.node}: log", log
    if daemon.has_restarted:
        previous = attempt(lambda: remote.log(daemon, "--previous", *_TAIL))
        if not previous.code:
            yield f"{daemon.node}: previous log", previous


def _joined(sections: _Sections) -> Result:
    code, out, err = 0, "", ""
    for title, result in sections:
        text = result.out.rstrip("\n")
        # A command that fails with output, as doctor does for a problem, is complete.
        if result.code and not text:
            code, text = 1, "(unavailable)"
        out += f"\n--- {title} ---\n{text}\n"
        err += result.err
    return Result(code, out, err)


def _columns(paths: Mapping[str, str]) -> str:
    return "--output=custom-columns=" + ",".join(f"{title}:{path}" for title, path in paths.items())
