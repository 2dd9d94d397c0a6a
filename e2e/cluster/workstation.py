"""A user's home directory and terminal, with the real kubectl and the kubectl plugin."""

import asyncio
import json
import os
import pty
import signal
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from cluster.builds import built
from cluster.shell import REPOSITORY
from waiting import until

CTRL_C = "\x03"
_CREDENTIALS = "client.authentication.k8s.io/v1"


class Terminal:
    def __init__(self, descriptor: int, shell: asyncio.subprocess.Process) -> None:
        self._descriptor = descriptor
        self._shell = shell
        self._answered = 0
        self.text = ""

    def read(self) -> None:
        while True:
            try:
                self.text += os.read(self._descriptor, 65536).decode().replace("\r\n", "\n")
            except BlockingIOError:
                return

    def type(self, keys: str) -> None:
        os.write(self._descriptor, keys.encode())

    async def answer(self, prompt: str, answer: str) -> None:
        """Answer each time that the prompt is shown, until the command has exited."""

        def has_exited() -> bool:
            if self.text.count(prompt) > self._answered:
                self._answered += 1
                self.type(f"{answer}\n")
            return self._shell.returncode is not None

        await until(has_exited)

    async def exit_code(self) -> int:
        code = await self._shell.wait()
        self.read()
        return code


class Workstation:
    def __init__(self, home: Path, server: str) -> None:
        self._home = home
        self._server = server
        programs = [built("kubectl").parent, REPOSITORY / "kubectl-plugin", Path(sys.executable).parent]
        path = os.pathsep.join([*map(str, programs), os.environ["PATH"]])
        self.env = {"HOME": str(home), "TMPDIR": str(home), "PATH": path}
        (home / ".kube").mkdir()
        self._write_kubeconfig({"token": "test"})

    def set_kuberc(self, defaults: Mapping[str, str]) -> None:
        """Take each command's defaults as words ``OPTION=VALUE``."""
        entries = []
        for command, words in defaults.items():
            pairs = (word.split("=", 1) for word in words.split())
            options = [{"name": name, "default": value} for name, value in pairs]
            entries.append({"command": command, "options": options})
        kuberc = {"apiVersion": "kubectl.config.k8s.io/v1beta1", "kind": "Preference", "defaults": entries}
        (self._home / ".kube/kuberc").write_text(json.dumps(kuberc))

    def set_login(self, script: str, *, interactive_mode: str) -> None:
        """Use a credential plugin that runs the script first, and stores no token."""
        token = json.dumps(
            {"apiVersion": _CREDENTIALS, "kind": "ExecCredential", "status": {"token": "test"}}
        )
        command = {"command": "sh", "args": ["-ec", f"{script}; echo '{token}'"]}
        self._write_kubeconfig(
            {"exec": {"apiVersion": _CREDENTIALS, "interactiveMode": interactive_mode, **command}}
        )

    def _write_kubeconfig(self, user: Mapping[str, object]) -> None:
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [
                {"name": "c", "cluster": {"server": self._server, "insecure-skip-tls-verify": True}}
            ],
            "users": [{"name": "u", "user": user}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "current-context": "c",
        }
        (self._home / ".kube/config").write_text(json.dumps(config))

    @asynccontextmanager
    async def terminal(self, line: str) -> AsyncIterator[Terminal]:
        """Run a line of bash on its own controlling terminal."""
        ours, theirs = pty.openpty()
        os.set_blocking(ours, False)
        # The tests run as a background job, whose processes ignore SIGINT.
        command = ["env", "--default-signal=INT", "setsid", "--ctty", "bash", "-c", line]
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
        shell = await asyncio.create_subprocess_exec(*command, env=self.env, **streams)
        terminal, loop = Terminal(ours, shell), asyncio.get_running_loop()
        loop.add_reader(ours, terminal.read)
        try:
            yield terminal
        finally:
            if shell.returncode is None:
                os.killpg(shell.pid, signal.SIGKILL)
                await shell.wait()
            loop.remove_reader(ours)
            os.close(ours)
            os.close(theirs)
            print(terminal.text)

    async def run(self, line: str) -> tuple[int, str]:
        """Run a line that needs no input, and return its exit code and the terminal's text."""
        async with self.terminal(line) as terminal:
            return await terminal.exit_code(), terminal.text
