"""``numaplace gate`` with invalid flags, and its metrics' reference."""

import asyncio
import io
import os
import re
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from daemon.daemon_site import fetch, free_port
from gate_site import Site
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.metrics.gate import GateMetrics
from waiting import LIMIT_SECONDS, until


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("", "--tls-dir --tls-secret is required"),
        ("--tls-secret s", "--tls-secret needs --service and --webhook-configuration"),
        ("--tls-secret a/b", 'invalid value "a/b"'),
        ("--tls-dir /missing", "--tls-dir /missing: not a directory"),
        ("--tls-dir / --listen off", 'invalid value "off": must be HOST:PORT'),
        ("--tls-dir / --daemon-port 0", 'invalid value "0"'),
        ("--tls-dir / --daemon-port 70000", "must be at most 65535"),
        ("--tls-dir / --nominate --deny-schedulers=", "--nominate needs --deny-schedulers"),
        ("--tls-dir / --timeout-seconds 1", 'invalid value "1": must be a whole number from 2 to 8'),
        ("--tls-dir / --token-file /missing", "--token-file /missing: not a file"),
        ("--tls-dir /", "KUBECONFIG is not set"),
    ],
)
def test_invalid_flags(flags, message, capsys):
    console = Console(io.StringIO(), io.StringIO(), env={})
    assert main(["gate", "--namespace=n", "--daemon-selector=a=b", *flags.split()], console) == 2
    assert message in console.err.getvalue() + capsys.readouterr().err


def test_the_documented_metrics_are_the_served_ones():
    page = (Path(__file__).parents[2] / "docs/metrics.md").read_text()
    served = GateMetrics(version="1", denial_reasons=["reject"]).render()[0].decode()
    rows = re.findall(r"^\| `(numaplace_gate_\w+)` \| (\w+) \|", page, re.MULTILINE)
    assert dict(rows) == dict(re.findall(r"^# TYPE (numaplace_\w+) (\w+)", served, re.MULTILINE))


async def test_the_command_becomes_ready_and_exits_with_0_on_sigterm(tmp_path):
    site, port = Site(tmp_path), free_port()
    site.write_certificate()
    flags = ["--namespace=n", "--daemon-selector=a=b", f"--tls-dir={tmp_path}"]
    flags += [f"--listen=127.0.0.2:{port}", f"--metrics-listen=127.0.0.1:{port}"]

    async def ready():
        assert gate.returncode is None
        with suppress(OSError):
            return (await fetch(port, "/readyz"))[0] == 200

    with site.api.serving():
        env = os.environ | {"KUBECONFIG": str(site.write_kubeconfig())}
        gate = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "numaplace", "gate", *flags, env=env
        )
        try:
            await until(ready)
            gate.terminate()
            assert await asyncio.wait_for(gate.wait(), LIMIT_SECONDS) == 0
        finally:
            with suppress(ProcessLookupError):
                gate.kill()
            await gate.wait()
    asked = [(path, query.get("labelSelector")) for _, path, query in site.api.requests]
    assert ("/api/v1/namespaces/n/pods", "a=b") in asked
