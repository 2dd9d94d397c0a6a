"""Remedies for a host with a fault or with unusual paths. A setting or a mount changes."""

import asyncio
import json
import re
import subprocess
import sys
from dataclasses import replace

import pytest
from doctor_site import Report
from numaplace.demo.emulator import Faults
from numaplace.doctor.checks.table import examine
from numaplace.doctor.findings import Finding, Level

PRIVATE_MOUNTS = ("unshare", "--map-root-user", "--mount")


@pytest.mark.parametrize(
    ("finding", "key", "wrong_path"),
    [
        ("registration directory-missing", "kubelet.devicePluginDirectory", "missing"),
        ("registration not-a-directory", "kubelet.devicePluginDirectory", "kubelet.yaml"),
        ("registration socket-missing", "kubelet.devicePluginDirectory", "host"),
        ("pod-resources socket-unreachable", "kubelet.podResourcesSocket", "missing"),
        ("devices scan-failed", "host.sysfs", "missing"),
    ],
)
async def test_the_advised_key_corrects_the_path(running, finding, key, wrong_path):
    section, name = key.split(".")
    correct = running.site.document()[section]
    before = await running.examine(**{section: correct | {name: str(running.site.root / wrong_path)}})
    before.assert_remedied(finding, key, after=await running.examine(**{section: correct}))


@pytest.mark.parametrize(("check", "call"), [("pod-resources", "List"), ("pods-api", "ListPods")])
async def test_a_deadline_of_more_than_twice_the_printed_time_is_enough(running, check, call):
    running.site.pods_api = True
    running.kubelet.faults = Faults(delays_seconds={call: 0.05})
    facts = await running.facts(deadline="20ms")
    before = Report(examine(facts))
    millis = float(re.search(r"([\d.]+) ms", before.warning(check, "slow-response").detail)[1])
    # The measurement is kept, because a second call may take longer on a busy machine.
    config = running.site.config(deadline=f"{2 * millis + 2:.0f}ms")
    after = Report(examine(replace(facts, config=config)))
    before.assert_remedied(f"{check} slow-response", "raise deadline to more than twice", after=after)


async def test_removing_a_doubtful_feature_gate(patient):
    patient.kubelet_file(featureGates={"NodeSwap": False})
    before = await patient.examine()
    patient.kubelet_file(featureGates={})
    after = await patient.examine()
    before.assert_remedied("kubelet-config setting-may-be-invalid", "remove the feature gate", after=after)


async def test_removing_the_directory_in_place_of_the_socket(patient):
    left_by_a_mount = patient.kubelet.device_plugins_dir / "kubelet.sock"
    left_by_a_mount.mkdir(parents=True)
    before = await patient.examine()
    left_by_a_mount.rmdir()
    async with patient.kubelet:
        after = await patient.examine()
    before.assert_remedied("registration not-a-socket", f"remove {left_by_a_mount}", after=after)


def examine_with_mount(patient, mode):
    """Run ``doctor`` with a mount of the device plugin directory, as in a container."""
    if subprocess.run([*PRIVATE_MOUNTS, "true"], capture_output=True, check=False).returncode:
        pytest.skip("this user cannot create a mount namespace")
    site = patient.site
    script = f'mount --bind -o {mode} "$0" "$0" && exec "$@"'
    mounted = [*PRIVATE_MOUNTS, "sh", "-c", script, patient.kubelet.device_plugins_dir]
    files = ["--config", site.write(site.document()), "--kubelet-config", site.root / "kubelet.yaml"]
    doctor = [sys.executable, "-m", "numaplace", "doctor", "-o", "json", *files]
    done = subprocess.run([*mounted, *doctor], capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    findings = json.loads(done.stdout)["findings"]
    return Report(tuple(Finding(**one | {"level": Level(one["level"])}) for one in findings))


async def test_mounting_the_directory_read_write(running):
    before = await asyncio.to_thread(examine_with_mount, running, "ro")
    after = await asyncio.to_thread(examine_with_mount, running, "rw")
    before.assert_remedied("registration directory-read-only", "mount it read-write", after=after)
