"""Commands as an administrator types them: a shell with kubectl, helm and the kubectl plugin on its PATH."""

import os
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from cluster.testsite import Site
from harness.daemon import COMMAND

REPOSITORY = Path(__file__).resolve().parents[2]


@dataclass(frozen=True, slots=True)
class Said:
    """A command's standard output and standard error."""

    out: str
    err: str


class Bash:
    """Runs command lines in ``folder``, with ``programs`` by their names first on the PATH."""

    def __init__(self, folder: Path, programs: Mapping[str, Path], env: Mapping[str, str]) -> None:
        self.folder = folder
        tools = folder / "bin"
        tools.mkdir(exist_ok=True)
        for name, binary in programs.items():
            (tools / name).unlink(missing_ok=True)
            (tools / name).symlink_to(binary)
        kept = {name: value for name, value in env.items() if not name.startswith("NUMAPLACE_")}
        path = [str(tools), str(REPOSITORY / "kubectl-plugin"), os.environ["PATH"]]
        self.env = {**kept, "PATH": os.pathsep.join(path)}

    def __call__(self, line: str, *, fails: int = 0) -> Said:
        """Run a command line, and assert that its exit code is ``fails``."""
        done = subprocess.run(
            ["bash", "-o", "pipefail", "-c", line],
            cwd=self.folder,
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=330,  # longer than Helm's --wait
            check=False,
        )
        assert done.returncode == fails, f"{line}: {done.returncode}: {done.stdout}{done.stderr}"
        return Said(done.stdout, done.stderr)


class Shell(Bash):
    def __init__(self, site: Site, folder: Path) -> None:
        programs = {"kubectl": site.kubectl_binary, "helm": site.helm.binary, "numaplace": COMMAND}
        super().__init__(folder, programs, site.helm.env)
