"""output.md shows what this guest shows.

``NUMAPLACE_GUEST_REFRESH=1`` writes what is seen into the page, in place of what it has.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from guest.daemon import CONFIGURATION
from guest.placing import TURNS, aligned, run_in_turns
from guest.site import NET, VFIO, Site
from harness.pods import Pod

PAGE = Path(__file__).resolve().with_name("output.md")
REQUEST = {NET: 1, VFIO: 1, "cpu": 1, "memory": "64Mi"}
FIREWALL, ROUTER = Pod.of("firewall", REQUEST), Pod.of("router", REQUEST)
# What is worth a look; the page of all metrics is docs/metrics.md.
METRICS = re.compile(r"numaplace_(allocat|score|largest|numa_|devices|steering_breaker_open)")


@pytest.fixture(scope="module")
def shown(site: Site) -> Iterator[Site]:
    """Two pods, of which the second has been steered to the NUMA node that the first one is not on."""
    site.under(aligned("single-numa-node"))
    # Its counters begin anew.
    site.daemon.kill()
    # With the default, doctor does not object that a real gate could not be recognized.
    site.serve("least-allocated", more={**TURNS, "cluster": {"enabled": "auto"}})
    run_in_turns(site, [FIREWALL, ROUTER])
    yield site
    site.node.clear()


@pytest.mark.parametrize("command", ["inspect", "doctor --verbose"])
def test_command(shown: Site, command: str) -> None:
    arguments = ("numaplace", *command.split(), "--config", CONFIGURATION)
    compare(arguments[1], shown.guest.agent.run(*arguments, seconds=120))


def test_metrics(shown: Site) -> None:
    lines = [line for line in shown.daemon.metrics().splitlines() if METRICS.match(line)]
    compare("metrics", "\n".join(lines))


def compare(name: str, seen: str) -> None:
    """Check that the page's block of this name has what was seen, but for numbers and line ends."""
    page = PAGE.read_text()
    block = re.compile(rf"(?<=<!-- guest: {name} -->\n```text\n).*?(?=\n```)", re.DOTALL)
    found = block.search(page)
    assert found, f"{PAGE} has no block for {name}"
    if os.environ.get("NUMAPLACE_GUEST_REFRESH"):
        PAGE.write_text(page[: found.start()] + seen.strip() + page[found.end() :])
        return
    assert request(seen) == request(found[0]), seen


def request(text: str) -> str:
    """Return the text without what differs from run to run: numbers, socket names, where lines end."""
    text = re.sub(r"numaplace-[0-9a-f-]+\.sock", "numaplace-#.sock", text)
    return " ".join(re.sub(r"\d+(\.\d+)?", "#", text).split())
