"""The commands about a pod or a manifest: ``explain`` and ``affinity``.

Their users are often developers without access to the daemons, so each command has a way to do without.
"""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace

from kubectl_numaplace.commands.fleet import ask_fleet, daemons_to_read
from kubectl_numaplace.commands.node import read_file
from kubectl_numaplace.console import printable
from kubectl_numaplace.decisions.daemons import candidates
from kubectl_numaplace.errors import CommandError, ReadError
from kubectl_numaplace.records.fields import Json, condition, field, namespace_of
from kubectl_numaplace.remote import config_option
from kubectl_numaplace.session import Session


def explain(session: Session) -> int:
    arguments = session.arguments
    pod = {} if arguments.filename else session.cluster.pod(arguments.operand, arguments.pod_namespace)
    manifest = read_file(arguments.filename) if arguments.filename else json.dumps(pod, ensure_ascii=False)
    reaching = _reaching_daemons(session)
    if reaching is None:
        return _explain_from_events(session, pod)
    options = ["--filename", "-"]
    if arguments.pod_namespace:
        options += ["--namespace", arguments.pod_namespace]
    if node := field(pod, "spec.nodeName", ""):
        daemon = reaching.running_daemon_on(node)
        words = ["explain", *config_option(daemon), *options, *arguments.passed]
        result = reaching.remote.run(daemon, *words, stdin=[manifest])
    else:
        result = ask_fleet(reaching, daemons_to_read(reaching), ["explain", *options], appendix=[manifest])
    return session.console.show(result)


def affinity(session: Session) -> int:
    arguments = session.arguments
    manifest = read_file(arguments.filename)
    words = ["affinity", "--filename", "-", *arguments.passed]
    if reaching := _reaching_daemons(session):
        named = [reaching.running_daemon_on(node) for node in arguments.nodes[:1]]
        daemons = named or candidates(reaching.daemons.values())
        remote = session.remote
        _, result = remote.ask_any(daemons, lambda daemon: remote.run(daemon, *words, stdin=[manifest]))
        return session.console.show(result)
    # The affinity depends only on the file.
    if local := session.kubectl.run_locally("numaplace", *words, stdin=[manifest]):
        return session.console.show(local)
    raise CommandError(
        "this user cannot reach the daemons. Install the command numaplace on this machine (pip install . in "
        "its source directory), and repeat this command: it then needs no permissions"
    )


def _reaching_daemons(session: Session) -> Session | None:
    """Return a session for the daemons, in whichever namespace; ``None`` if the user cannot exec there."""
    daemons = []
    with suppress(ReadError):
        daemons = session.cluster.daemons()
    if not daemons:
        session = Session(replace(session.arguments, all_namespaces=True), session.kubectl, session.console)
        try:
            daemons = session.cluster.daemons()
        except ReadError as error:
            if not error.is_forbidden:
                session.console.warn(str(error))
            return None
    if daemons and not session.kubectl.may("create", "exec", namespace=daemons[0].namespace):
        return None
    return session


def _explain_from_events(session: Session, pod: Json) -> int:
    arguments = session.arguments
    if not pod or arguments.output not in ("", "table"):
        raise CommandError(
            "this user cannot reach the daemons, so only the pod's Events can be shown: "
            "name a pod, without -f or -o"
        )
    try:
        events = session.cluster.events(namespace_of(pod), field(pod, "metadata.uid", ""))
    except ReadError as error:
        raise CommandError(f"{error}\nrequired permission: list on events in the pod's namespace") from error
    causes = [f"{event.reason}: {event.message}" for event in events if event.reason.startswith("NUMA")]
    status = field(pod, "status.message", "") + condition(pod, "PodScheduled").get("message", "")
    # The scheduler repeats its Event for each denial of the binding gate. The pod's condition has the newest.
    if denial := status.partition("numaplace gate: ")[2]:
        causes.append(f"Denied: {denial}")

    phase = printable(f"{field(pod, 'status.phase', '')} {field(pod, 'status.reason', '')}")
    session.console.say(f"Pod {arguments.operand}: {phase}\n")
    for line in causes or [status or "No Event of numaplace."]:
        session.console.say(printable(line))
    if causes:
        return 0
    if phase == "Running":
        advice = "numaplace may not place pods on its node:"
    else:
        search = ("--namespace", namespace_of(pod), "--field-selector", "reason=NUMARejected")
        command = session.command_line("get", "events", *search)
        advice = f"the pods of one controller share a few: try {command}, or"
    raise CommandError(
        f"the pod has no Event of numaplace. Events expire after an hour, and {advice} "
        "ask an administrator to run this command"
    )
