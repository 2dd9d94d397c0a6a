"""Reads the kubelet's configuration from its file, its drop-in files and its command line.

They are applied in the kubelet's order: the file, then the drop-ins, sorted by name, as JSON merge patches
(``mergeKubeletConfigurations``), and then the flags (``kubeletConfigFlagPrecedence``).

The file's path comes from the caller, or else from the running kubelet's command line, or else it is
kubeadm's default. If the caller names a file, but the running kubelet uses a different file, the caller must
mean another kubelet. The running kubelet's flags are then ignored.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Any

from numaplace.adapters.host.files import read_text
from numaplace.adapters.kubelet.config.embedded import embedded_flags
from numaplace.adapters.kubelet.config.flags import FLAGS, parse_flags, with_flags
from numaplace.adapters.kubelet.config.values import merge_patch
from numaplace.adapters.kubelet.config.within import KIND, Found, combined, configurations_within
from numaplace.adapters.kubelet.sockets import trusted_listener
from numaplace.adapters.kubelet.versions import minor_number
from numaplace.config.yamlfile.document import load_plain, plain_documents
from numaplace.config.yamlfile.files import read_named, read_regular
from numaplace.core.managers.cpu.policy import CpuPolicyConfig
from numaplace.core.model.quantity import parse_quantity, rounded_up
from numaplace.core.topology_manager.options import (
    NUMA_ALLOCATION_STRATEGY,
    NUMA_SCORE_WEIGHTS,
    V1_38,
    PolicyName,
    PolicyOptions,
    parse_options,
)

USUAL_FILE = Path("/var/lib/kubelet/config.yaml")

_MAX_FILE_BYTES = 1 << 20
MAX_DROP_INS = 256


@dataclass(frozen=True, slots=True)
class KubeletSettings:
    """The kubelet's settings that numaplace needs. Each defaults to the kubelet's own default.

    ``options`` are the Topology Manager's policy options, and ``cpu_options`` the CPU manager's.
    ``reserved_millicores`` is the sum of the CPU in ``kubeReserved`` and ``systemReserved``. ``gates`` has
    the feature gates that are set explicitly. ``minor`` is the kubelet's minor version, or 0 if it is
    unknown.
    """

    policy: str = "none"
    scope: str = "container"
    options: Mapping[str, str] = frozendict()
    cpu_policy: str = "none"
    cpu_options: Mapping[str, str] = frozendict()
    memory_policy: str = "None"
    reserved_cpus: str = ""
    reserved_millicores: int = 0
    gates: Mapping[str, bool] = frozendict()
    minor: int = 0

    def alpha(self, gate: str) -> bool:
        """Return whether an alpha gate is on. If it is not set explicitly, ``AllAlpha`` decides."""
        return self.gates.get(gate, self.gates.get("AllAlpha", False))

    def beta(self, gate: str) -> bool:
        """Return whether a default-on beta gate is on. If it is not set explicitly, ``AllBeta`` decides."""
        return self.gates.get(gate, self.gates.get("AllBeta", True))

    def enables(self, gate: str) -> bool:
        """Return whether a default-off gate is on, for a gate that is alpha or beta depending on the version.

        Unless it is set explicitly, either ``AllAlpha`` or ``AllBeta`` turns it on.
        """
        return self.gates.get(gate, self.gates.get("AllAlpha", False) or self.gates.get("AllBeta", False))

    def of_version(self, version: str, *, running: bool = True) -> KubeletSettings:
        """Return the settings with ``minor`` taken from the version.

        If the version is unknown, the policy options may reveal it. The options of KEP-6007 are new in 1.38,
        and an older kubelet does not start with them. So a kubelet that is running with these options is
        taken to be 1.38.
        """
        has_options = not self.options.keys().isdisjoint((NUMA_ALLOCATION_STRATEGY, NUMA_SCORE_WEIGHTS))
        at_least = V1_38 if running and has_options and self.policy != PolicyName.NONE else 0
        return replace(self, minor=minor_number(version) or at_least)

    def policy_options(self) -> PolicyOptions:
        """Return the Topology Manager's options, or raise ``OptionError``.

        Under the policy ``none``, the options are ignored, as in the kubelet.
        """
        if self.policy == PolicyName.NONE:
            return PolicyOptions()
        return parse_options(
            self.options,
            alpha=self.alpha("TopologyManagerPolicyAlphaOptions"),
            beta=self.beta("TopologyManagerPolicyBetaOptions"),
            minor=self.minor,
        )

    def cpu_config(self, *, cpus: frozenset[int] = frozenset(), millicores: int = 0) -> CpuPolicyConfig:
        """Return the CPU manager's configuration with this reservation."""
        return CpuPolicyConfig(
            options=self.cpu_options,
            reserved_millicores=millicores,
            reserved_cpus=cpus,
            topology_manager_policy=str(self.policy),
            alpha=self.alpha("CPUManagerPolicyAlphaOptions"),
            beta=self.beta("CPUManagerPolicyBetaOptions"),
            minor=self.minor,
        )


@dataclass(frozen=True, slots=True)
class KubeletFact:
    """The result of reading the kubelet's configuration.

    - If ``settings`` is ``None``, ``problem`` says why, as a phrase for a message.
    - ``document`` is the KubeletConfiguration in effect, and ``sources`` are where it was read.
    - ``refused`` means that a file exists but is not a valid KubeletConfiguration.
    - ``changed`` names a source that was modified after the kubelet started, so that the running kubelet may
      have other settings.
    - ``partial`` means that a distribution adds its own settings to these. If ``memory_known`` is false, the
      distribution also reserves an unknown amount of memory.
    """

    settings: KubeletSettings | None = None
    document: Mapping[str, Any] = frozendict()
    sources: tuple[str, ...] = ()
    problem: str = ""
    refused: bool = False
    changed: str = ""
    partial: bool = False
    memory_known: bool = True


class _InvalidFileError(Exception):
    """A file exists but is not a KubeletConfiguration. The message is a phrase that names the file."""


def read_kubelet_config(
    *,
    file: Path | None,
    directory: Path | None,
    procfs: Path,
    socket: Path | None = None,
    usual_file: Path = USUAL_FILE,
    listener: Callable[[Path], int] = trusted_listener,
    root: Path | None = None,
) -> KubeletFact:
    """Return the settings in effect, as far as files and ``procfs`` show them.

    ``procfs`` may be the host's or a container's. ``socket`` is the kubelet's socket, and has two uses:

    - It identifies the kubelet's process, since any process can be named "kubelet". ``listener`` returns the
      pid that listens there, or 0.
    - It is created when the kubelet starts, so a file that is newer has changed since the kubelet read it.

    ``root`` is the root of the host's file system. If no kubelet process is found, the flags of an embedded
    kubelet, such as that of K3s, are read there.
    """
    pid = 0 if socket is None else listener(socket)
    fact = _read_configuration(file, directory, procfs=procfs, usual_file=usual_file, pid=pid, root=root)
    return fact if socket is None else replace(fact, changed=_changed_since(socket, fact.sources))


def _read_configuration(
    file: Path | None, directory: Path | None, *, procfs: Path, usual_file: Path, pid: int, root: Path | None
) -> KubeletFact:
    process, flags = _running_kubelet(procfs, file, pid)
    embedded: Sequence[str] = ()
    if process is None and file is None and root is not None:
        words, embedded = embedded_flags(root)
        flags = parse_flags(words)
    named = file or _host_path(flags.get("config"), process)
    directory = directory or _host_path(flags.get("config-dir"), process)
    if named is None and process is None and (usual_file.exists() or not (directory or embedded)):
        named = usual_file
    sources: list[str] = []
    document: dict[str, Any] = {}
    partial, memory_known = False, True
    try:
        if named is not None:
            found = _load(named, follow=file is not None or process is None, within=file is not None)
            if found is None:
                return KubeletFact(problem=f"{named} cannot be read from here")
            document, partial, memory_known = found.completed, found.partial, found.memory_known
            sources.append(str(named))
        for dropin in () if directory is None else sorted(islice(directory.rglob("*.conf"), MAX_DROP_INS)):
            patch = _load(dropin, follow=process is None)
            document = merge_patch(document, patch.stated if patch else {})
            sources.append(str(dropin))
    except _InvalidFileError as error:
        return KubeletFact(problem=str(error), refused=True)
    if process is not None and (flags.keys() & FLAGS.keys() or not sources):
        sources.append(f"the command line of process {process.name}")
    sources += embedded
    document = with_flags(document, flags)
    return KubeletFact(
        settings_of(document), document, tuple(sources), partial=partial, memory_known=memory_known
    )


def _changed_since(socket: Path, sources: Sequence[str]) -> str:
    """Return a file that has changed since the kubelet started, or an empty string if there is none.

    The kubelet creates its socket when it starts, so a newer file has changed. If a file is mounted into a
    container and then replaced on the node, the container still sees the old file, but with a link count of
    0.
    """
    started = _modified_at(socket)
    changed = (
        one
        for one in sources
        if _replaced(Path(one)) or (started is not None and (_modified_at(Path(one)) or 0) > started)
    )
    return next(changed, "")


def _replaced(path: Path) -> bool:
    try:
        return path.stat().st_nlink == 0
    except OSError:
        return False


def _modified_at(path: Path) -> int | None:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return None


def settings_of(document: Mapping[str, Any]) -> KubeletSettings:
    """Return the settings of a KubeletConfiguration. Never fails: an invalid value counts as not set."""
    gates = {name: str(value).lower() in ("true", "1", "t") for name, value in _map(document, "featureGates")}
    reserved_cpus = _text(document, "reservedSystemCPUs")
    cpu = [
        value
        for key in ("systemReserved", "kubeReserved")
        for name, value in _map(document, key)
        if name == "cpu"
    ]
    return KubeletSettings(
        policy=_text(document, "topologyManagerPolicy") or "none",
        scope=_text(document, "topologyManagerScope") or "container",
        options={name: _plain(value) for name, value in _map(document, "topologyManagerPolicyOptions")},
        cpu_policy=_text(document, "cpuManagerPolicy") or "none",
        cpu_options={name: _plain(value) for name, value in _map(document, "cpuManagerPolicyOptions")},
        memory_policy=_text(document, "memoryManagerPolicy") or "None",
        reserved_cpus=reserved_cpus,
        reserved_millicores=sum(map(_millicores, cpu)),
        gates=gates,
    )


def _load(path: Path, *, follow: bool, within: bool = False) -> Found | None:
    """Return the configuration in a file; ``None`` if the file cannot be read.

    ``within`` is for a file that the user has named. It may be a shell's pipe, and the configuration may be
    nested in another object, such as a ConfigMap. ``follow`` says whether to follow a symbolic link.
    """
    try:
        text = (read_named if within else read_regular)(path, max_bytes=_MAX_FILE_BYTES, follow=follow)
        parsed = load_plain(text)
    except OSError:
        return None
    except ValueError as error:
        raise _InvalidFileError(f"{path} is not YAML: {error}") from error
    try:
        if isinstance(parsed, dict) and parsed.get("kind") == KIND:
            # The kubelet reads only the first YAML document, but kubeadm takes flags from the later ones.
            found = [Found(parsed)]
            with suppress(ValueError):
                found += [
                    one
                    for one in configurations_within(plain_documents(text) if within else ())
                    if one.document is None
                ]
        else:
            found = list(configurations_within(plain_documents(text))) if within else []
        if found:
            return combined(found)
    except ValueError as error:
        raise _InvalidFileError(f"{path}: {error}") from error
    kind = parsed.get("kind") if isinstance(parsed, dict) else None
    of_kind = f", but of kind {kind}" if isinstance(kind, str) else ""
    raise _InvalidFileError(f"{path} is not a {KIND}{of_kind}")


def _running_kubelet(procfs: Path, file: Path | None, pid: int) -> tuple[Path | None, dict[str, str]]:
    """Return the kubelet's directory in procfs and its flags; ``None`` and no flags if it is not visible."""
    process = procfs / str(pid)
    if not pid or read_text(process / "comm") != "kubelet":
        return None, {}
    flags = parse_flags([word for word in read_text(process / "cmdline").split("\0") if word][1:])
    if _are_different_files(_host_path(flags.get("config"), process), file):
        return None, {}
    return process, flags


def _are_different_files(found: Path | None, file: Path | None) -> bool:
    """Return whether both files exist and are different files."""
    if found is None or file is None:
        return False
    try:
        return not found.samefile(file)
    except OSError:
        return False


def _host_path(text: str | None, process: Path | None) -> Path | None:
    """Convert a path from the kubelet's command line to a path that numaplace can read.

    The result is below the kubelet's ``root`` or ``cwd`` in procfs, if the file is accessible there.
    Otherwise the path is returned unchanged.
    """
    if not text or process is None:
        return None
    start = "root" if text.startswith("/") else "cwd"
    in_procfs = process / start / text.lstrip("/")
    try:
        return in_procfs if in_procfs.exists() else Path(text)
    except OSError:
        return Path(text)


def _map(document: Mapping[str, Any], key: str) -> Iterator[tuple[str, Any]]:
    value = document.get(key)
    for name, one in value.items() if isinstance(value, dict) else ():
        yield str(name), one


def _text(document: Mapping[str, Any], key: str) -> str:
    value = document.get(key)
    return value if isinstance(value, str) else "" if value is None else str(value)


def _millicores(value: Any) -> int:
    try:
        return max(rounded_up(parse_quantity(str(value)) * 1000), 0)
    except ValueError:
        return 0


def _plain(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
