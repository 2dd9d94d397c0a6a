"""Runs the commands of the documents on a fresh cluster."""

import re
from collections import deque
from collections.abc import Mapping
from typing import TYPE_CHECKING

import yaml
from cluster.shell import REPOSITORY, Bash
from cluster.testsite import NodeSite, merged
from docs.doc_commands import blocks, excerpts, shows
from harness.waiters import until

if TYPE_CHECKING:
    # It needs the generated code of the runtime's protocol, which the tests on kind lack.
    from cluster.fresh import Fresh, Operator


class Commands:
    """A document's section, up to the next heading. git and docker are skipped: the nodes have the image.

    A command must print the output that the section shows for it.
    """

    def __init__(self, shell: Bash, document: str, heading: str, replaced: Mapping[str, str]) -> None:
        _, text = re.split(rf"^#+ {heading}\n", (REPOSITORY / document).read_text(), flags=re.MULTILINE)
        text = re.split(r"^##+ ", text, flags=re.MULTILINE)[0]
        for old, new in replaced.items():
            text = text.replace(old, new)
        file = shell.folder / "section.md"
        file.write_text(text)
        self.yaml = [yaml.safe_load(block) for language, block in blocks(file) if language == "yaml"]
        self._left = deque(one for one in excerpts(file) if not one[0].startswith(("git ", "docker ")))
        self._shell = shell
        self._last = ""

    def __len__(self) -> int:
        """Return the number of commands that have not run."""
        return len(self._left)

    def run(self, through: str = "") -> str:
        """Run the next commands through the one that contains this text, or all; return the last output."""
        while True:
            self._last, excerpt = self._left.popleft()
            output = self.repeat()
            assert shows(output, excerpt), f"{self._last} does not print:\n{excerpt}"
            if (through in self._last) if through else not self._left:
                return output

    def skip(self, through: str) -> None:
        """Omit the next commands through the one that contains this text."""
        while through not in self._left.popleft()[0]:
            pass

    def next_output(self) -> str:
        """Run the next command, and return its output, whatever the section shows."""
        self._last, _ = self._left.popleft()
        return self.repeat()

    def repeat(self) -> str:
        """Run the last command again, and return its output."""
        said = self._shell(self._last)
        print(f"$ {self._last}\n{said.out}{said.err}")
        return said.out + said.err


class Section(Commands):
    """The commands for the first node of a fresh cluster."""

    def __init__(
        self, fresh: Fresh, document: str, heading: str, replaced: Mapping[str, str] | None = None
    ) -> None:
        own = {"worker-1": fresh.site.node.name, "/usr/local/": ""}
        super().__init__(fresh.shell, document, heading, own | dict(replaced or {}))


def prepare_node(shell: Bash, node: str) -> None:
    """Follow the README up to its ``helm install``, for a test that writes its own ``values.yaml``."""
    readme = Commands(shell, "README.md", "Install", {"worker-1": node, "/usr/local/": ""})
    readme.skip(">values.yaml")
    readme.run("install -m")


def write_values(fresh: Fresh, values: object) -> None:
    (fresh.checkout / "values.yaml").write_text(yaml.safe_dump(values))


def add_values(fresh: Fresh, values: Mapping[str, object]) -> None:
    write_values(fresh, merged(yaml.safe_load((fresh.checkout / "values.yaml").read_text()), values))


def wait_until_attached(fresh: Fresh, *operators: Operator, node: NodeSite | None = None) -> None:
    node, wanted = node or fresh.site.node, {operator.vendor.resource for operator in operators}
    until(lambda: len(node.daemon_pods()) == 1, "the previous daemon to be gone")
    until(
        lambda: wanted <= {one["resource"] for one in node.daemon_log() if one["event"] == "registered"},
        f"numaplace to register {wanted}",
        every_seconds=1,
    )
