"""Checks whether the state files of the CPU and memory managers would keep the kubelet from starting."""

from collections.abc import Iterator

from numaplace.adapters.kubelet.config.start_up import HostMachine, state_problems
from numaplace.adapters.kubelet.config.state_files import CPU_FILE, MEMORY_FILE
from numaplace.core.model.prices import STATIC_MEMORY_AT_BOOT
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding, Level


def state_files(facts: Facts, machine: HostMachine, *, accepted: bool) -> Iterator[Finding]:
    """Yield findings on the state files that conflict with the machine or the kubelet's configuration.

    ``accepted`` is true if the kubelet runs, and seems to use the configuration that doctor has read. The
    kubelet has then accepted the files, so it does not matter if doctor cannot read them.
    """
    files, kubelet = facts.state_files, facts.kubelet
    if files is None:
        return
    if files.hidden:
        unseen = f"{CPU_FILE} and {MEMORY_FILE} cannot be seen from here"
        if accepted:
            yield Finding.ok(
                "state-files-unreadable", f"{unseen}; the running kubelet has accepted them", files.hidden
            )
        else:
            advice = "run doctor as root on the node: the Helm chart does not mount them"
            yield Finding.unknown(
                "state-files-unreadable",
                f"{unseen}; they can keep the kubelet from starting",
                files.hidden,
                advice,
            )
        return
    problems = state_problems(kubelet.document, machine, files.contents, memory_known=kubelet.memory_known)
    for name, problem in problems.items():
        if not problem:
            continue
        runs = facts.kubelet_socket.listening
        path = files.directory / name
        advice = f"drain the node, stop the kubelet, delete {path}, and start the kubelet"
        if name == MEMORY_FILE and kubelet.settings and kubelet.settings.memory_policy == "Static":
            advice += f". Any reboot can cause this, unless it deletes that file ({STATIC_MEMORY_AT_BOOT})"
        yield Finding(
            Level.WARNING if runs else Level.PROBLEM,
            "state-file-conflict",
            f"the kubelet {'will not start again' if runs else 'does not start'} with {name}: {problem}",
            f"{path}, compared with this machine and {', '.join(kubelet.sources)}",
            advice,
        )
    if problems and not any(problems.values()):
        yield Finding.ok(
            "state-files-valid", f"no conflict with this configuration in {' and '.join(problems)}"
        )
