"""Vendors' device plugins that wait in a folder to be asked, as the SR-IOV network device plugin does."""

import asyncio
import contextlib
import os
import socket
import stat
import time

import grpc
import pytest
from grpc import aio
from numaplace.adapters.kubelet.api import pluginregistration_pb2 as pb
from numaplace.adapters.kubelet.api import pluginregistration_pb2_grpc as rpc
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.sockets import socket_identity
from numaplace.daemon.features.relay.registry.info import RegisteredPlugin
from numaplace.daemon.features.relay.registry.watch import ATTEMPTS_AT_ONCE, MAX_SOCKETS, RegistryWatch
from virtual_time import monotonic
from waiting import until

NEVER_SECONDS = 1000.0
SEEN_BY_VENDOR = "/var/lib/kubelet/plugins_registry"
RESOURCE = "intel.com/sriov_vf"
SOCKET = "intel.com_sriov_vf.sock"


class Asked(rpc.RegistrationServicer):
    """A plugin that knows GetInfo only."""

    def __init__(self, path, **info):
        self.path = path
        self.info = {
            "type": "DevicePlugin",
            "name": RESOURCE,
            "endpoint": f"{SEEN_BY_VENDOR}/{path.name}",
            "supported_versions": ["v1alpha1", "v1beta1"],
        } | info
        self.asked = 0
        self.gate = asyncio.Event()
        self.gate.set()
        self._server = None

    async def GetInfo(self, request, context):  # noqa: N802 - the protocol's name
        self.asked += 1
        await self.gate.wait()
        return pb.PluginInfo(**self.info)

    async def start(self):
        self._server = aio.server()
        rpc.add_RegistrationServicer_to_server(self, self._server)
        self._server.add_insecure_port(f"unix:{self.path}")
        await self._server.start()
        return self

    async def stop(self):
        await self._server.stop(0)


class Plugin(Asked):
    """One that also wants to know how it went; like SR-IOV's, it is lost after a negative status."""

    def __init__(self, path, **info):
        super().__init__(path, **info)
        self.statuses = []
        self.failures_left = 0

    async def NotifyRegistrationStatus(self, request, context):  # noqa: N802 - the protocol's name
        if self.failures_left:
            self.failures_left -= 1
            await context.abort(grpc.StatusCode.INTERNAL, "told to fail")
        self.statuses.append(request.plugin_registered)
        return pb.RegistrationStatusResponse()


class Site:
    """A watched folder, and what the watch has said."""

    def __init__(self, directory, stack, **options):
        self.directory = directory
        self.plugins: list[RegisteredPlugin] = []
        self.troubles: list[tuple[str, str]] = []
        directories = DirectoryWatch(on_degraded=pytest.fail)
        self.watch = RegistryWatch(
            directory,
            directories,
            on_plugin=self.plugins.append,
            on_problem=lambda where, reason: self.troubles.append((where, reason)),
            **{"clock": monotonic, "poll_seconds": 0.05} | options,
        )
        self._inotify = directories.run
        self._stack = stack

    async def start(self, *, inotify=True):
        runs = (self.watch.run, self._inotify) if inotify else (self.watch.run,)
        tasks = [asyncio.create_task(run()) for run in runs]
        self._stack.push_async_callback(ended, tasks)
        await until(self.directory.is_dir)

    async def serve(self, socket_name=SOCKET, /, *, kind=Plugin, **info):
        plugin = kind(self.directory / socket_name, **info)
        self._stack.push_async_callback(plugin.stop)
        return await plugin.start()

    @property
    def resources(self):
        return [one.resource for one in self.plugins]

    def said_of(self, where):
        return [reason for place, reason in self.troubles if place == where]


async def ended(tasks):
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert all(task.cancelled() for task in tasks), [task for task in tasks if not task.cancelled()]


@pytest.fixture
async def make_site(short_dir):
    async with contextlib.AsyncExitStack() as stack:

        async def make(name="reg", *, inotify=True, **options):
            site = Site(short_dir / name, stack, **options)
            await site.start(inotify=inotify)
            return site

        yield make


@pytest.fixture
async def site(make_site):
    return await make_site()


def listener(path, *, backlog=8):
    """A peer that accepts nothing and answers nothing."""
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(str(path))
    listening.listen(backlog)
    listening.setblocking(False)
    return listening


def callers(listening):
    """How many have connected since the last look."""
    count = 0
    with contextlib.suppress(BlockingIOError):
        while True:
            listening.accept()[0].close()
            count += 1
    return count


def abandoned(path):
    listener(path).close()


async def test_a_plugin_is_found_handed_over_and_told(site):
    plugin = await site.serve()
    await until(lambda: plugin.statuses)
    path = site.directory / SOCKET
    assert site.plugins == [RegisteredPlugin(RESOURCE, path, path, socket_identity(path))]
    assert plugin.statuses == [True]
    assert site.troubles == []
    assert site.watch.troubles == {}


async def test_a_plugin_that_is_there_before_the_watch_is_found(make_site, short_dir):
    (short_dir / "reg").mkdir()
    async with contextlib.AsyncExitStack() as stack:
        plugin = await Site(short_dir / "reg", stack).serve()
        site = await make_site()
        await until(lambda: plugin.statuses)
    assert site.resources == [RESOURCE]


@pytest.mark.parametrize("options", [{"inotify": False}, {"poll_seconds": NEVER_SECONDS}])
async def test_inotify_is_enough_and_so_is_polling(make_site, options):
    site = await make_site(**options)
    for name in ("a.sock", "b.sock"):
        plugin = await site.serve(name)
        await until(lambda plugin=plugin: plugin.statuses)


async def test_the_folder_is_private_and_what_is_in_it_stays(make_site, short_dir):
    directory = short_dir / "reg"
    directory.mkdir(mode=0o755)
    inode = directory.stat().st_ino
    abandoned(directory / "left.sock")
    site = await make_site()
    await until(lambda: stat.S_IMODE(directory.stat().st_mode) == 0o700)
    await until(lambda: site.said_of("left.sock"))
    assert directory.stat().st_ino == inode
    assert (directory / "left.sock").is_socket()


async def test_a_folder_that_has_gone_is_made_again(make_site):
    site = await make_site()
    site.directory.rename(site.directory.with_name("old"))
    await until(site.directory.is_dir)
    plugin = await site.serve()
    await until(lambda: plugin.statuses)


async def test_a_folder_that_cannot_be_made_is_said_once_and_tried_again(make_site, short_dir):
    (short_dir / "reg").write_text("")
    async with contextlib.AsyncExitStack() as stack:
        site = Site(short_dir / "reg", stack)
        task = asyncio.create_task(site.watch.run())
        stack.push_async_callback(ended, [task])
        await until(lambda: site.troubles)
        assert site.watch.troubles == dict(site.troubles)
        (short_dir / "reg").unlink()
        await until(site.directory.is_dir)
        plugin = await site.serve()
        await until(lambda: plugin.statuses)
        assert len(site.troubles) == 1
        assert site.watch.troubles == {}


async def test_subfolders_count_as_in_the_kubelet(site):
    (site.directory / "vendor" / "deep").mkdir(parents=True)
    plugin = await site.serve("vendor/deep/x.sock")
    await until(lambda: plugin.statuses)
    assert site.plugins[0].endpoint == site.directory / "vendor/deep/x.sock"


async def test_a_restarted_plugin_is_asked_again(site):
    for number in range(1, 4):
        plugin = await site.serve()
        await until(lambda plugin=plugin: plugin.statuses)
        assert site.resources == [RESOURCE] * number
        await plugin.stop()
        assert not plugin.path.exists()
    assert len({one.identity for one in site.plugins}) == 3


async def test_a_plugin_that_takes_the_place_of_another_is_asked(site):
    old = await site.serve("a.sock")
    await until(lambda: old.statuses)
    new = await site.serve("b.sock", endpoint=f"{SEEN_BY_VENDOR}/a.sock", name="intel.com/other")
    await until(lambda: new.statuses)
    os.rename(site.directory / "b.sock", site.directory / "a.sock")
    await until(lambda: len(new.statuses) == 2)
    assert site.resources == [RESOURCE, "intel.com/other", "intel.com/other"]


async def test_while_nothing_changes_a_plugin_is_asked_once(site):
    plugin = await site.serve("a.sock")
    await until(lambda: plugin.statuses)
    for number in range(5):
        other = await site.serve(f"b{number}.sock")
        await until(lambda other=other: other.statuses)
    assert (plugin.asked, plugin.statuses) == (1, [True])


async def test_one_that_hangs_is_said_once_and_holds_up_nobody(make_site):
    site = await make_site(deadline_seconds=0.2)
    hanging = Plugin(site.directory / "hanging.sock")
    hanging.gate.clear()
    await hanging.start()
    await until(lambda: hanging.asked >= 3)
    other = await site.serve("other.sock", name="example.com/other")
    await until(lambda: other.statuses)
    assert len(site.said_of("hanging.sock")) == 1
    assert "hanging.sock" in site.watch.troubles
    hanging.gate.set()
    await until(lambda: hanging.statuses and not site.watch.troubles)
    assert site.resources == ["example.com/other", RESOURCE]
    await hanging.stop()


async def test_an_abandoned_socket_is_said_once_until_it_has_gone(site):
    path = site.directory / SOCKET
    abandoned(path)
    await until(lambda: site.watch.troubles)
    path.unlink()
    await until(lambda: not site.watch.troubles)
    abandoned(path)
    await until(lambda: site.watch.troubles)
    assert len(site.said_of(SOCKET)) == 1
    path.unlink()
    plugin = await site.serve()
    await until(lambda: plugin.statuses)
    assert site.resources == [RESOURCE]


REFUSED = [
    ("csi", {"type": "CSIPlugin"}, "CSIPlugin"),
    ("dra", {"type": "DRAPlugin", "supported_versions": ["v1.DRAPlugin"]}, "DRAPlugin"),
    ("no-type", {"type": ""}, "type ''"),
    ("version", {"supported_versions": ["v1alpha1", "v1"]}, "'v1alpha1', 'v1': expected v1beta1"),
    ("no-version", {"supported_versions": []}, "none: expected v1beta1"),
    ("no-name", {"name": ""}, "''"),
    ("space", {"name": "intel.com/sriov vf"}, "'intel.com/sriov vf'"),
    ("path", {"name": "../etc/passwd"}, "'../etc/passwd'"),
    ("newline", {"name": "intel.com/vf\n"}, r"'intel.com/vf\n'"),
    ("long", {"name": "x" * 5000}, "5000 characters"),
]


@pytest.mark.parametrize(("info", "said"), [row[1:] for row in REFUSED], ids=[row[0] for row in REFUSED])
async def test_what_is_no_device_plugin_is_said_once_and_left_alone(site, info, said):
    """Told nothing: a negative status would end some plugins for good, a positive one would be wrong."""
    plugin = await site.serve(**info)
    await until(lambda: site.troubles)
    other = await site.serve("other.sock")
    await until(lambda: other.statuses)
    assert site.resources == [RESOURCE]
    [reason] = site.said_of(SOCKET)
    assert said in reason
    assert len(reason) < 300
    assert site.watch.troubles == {SOCKET: reason}
    assert (plugin.asked, plugin.statuses) == (1, [])


@pytest.mark.parametrize("name", ["cpu", "memory", "nvidia.com/gpu", "kubernetes.io/x", "hugepages-2Mi"])
async def test_which_names_are_allowed_is_for_others_to_say(site, name):
    plugin = await site.serve(name=name)
    await until(lambda: plugin.statuses)
    assert (site.resources, plugin.statuses) == ([name], [True])


async def test_a_socket_of_a_foreign_user_is_not_called(make_site):
    site = await make_site(trusted_users={os.geteuid() + 1})
    plugin = await site.serve()
    await until(lambda: site.troubles)
    assert f"user {os.geteuid()}" in site.watch.troubles[SOCKET]
    assert site.plugins == []
    assert plugin.asked == 0


@pytest.mark.skipif(os.geteuid() != 0, reason="gives a file to another user")
async def test_a_socket_is_called_once_it_has_become_roots(site):
    path = site.directory / SOCKET
    abandoned(path)
    os.chown(path, 4242, 4242)
    await until(lambda: "4242" in site.watch.troubles.get(SOCKET, ""))
    path.unlink()
    hidden = await site.serve(".hidden")
    os.chown(hidden.path, 4242, 4242)
    os.link(hidden.path, path)
    await until(lambda: site.watch.troubles)
    os.chown(path, 0, 0)
    await until(lambda: hidden.statuses)
    assert len(site.said_of(SOCKET)) == 1


OUTSIDE = [
    "/var/lib/kubelet/plugins_registry/../../evil.sock",
    "../evil.sock",
    "..",
    "/",
    "",
    f"{SEEN_BY_VENDOR}/..",
    f"{SEEN_BY_VENDOR}/absent.sock",
    "unix:///var/lib/kubelet/device-plugins/absent.sock",
    "x" * 5000,
    f"{SEEN_BY_VENDOR}/nul\0.sock",
    f"{SEEN_BY_VENDOR}/folder",
]


@pytest.mark.parametrize("endpoint", OUTSIDE)
async def test_nothing_outside_of_the_folder_is_called(site, short_dir, endpoint):
    evil = listener(short_dir / "evil.sock")
    (site.directory / "folder").mkdir()
    plugin = await site.serve(endpoint=endpoint)
    await until(lambda: plugin.statuses)
    assert site.plugins[0].endpoint == site.directory / SOCKET
    assert callers(evil) == 0
    evil.close()


async def test_an_endpoint_that_is_not_used_is_said_once_for_all_restarts(site):
    for _ in range(3):
        plugin = await site.serve(endpoint="/run/vendor/service.sock")
        await until(lambda plugin=plugin: plugin.statuses)
        await plugin.stop()
    assert site.troubles == [(SOCKET, "its endpoint '/run/vendor/service.sock' is not used")]


@pytest.mark.parametrize("name", ["service.sock", ".service.sock"])
async def test_a_second_socket_in_the_folder_is_the_endpoint(site, name):
    with listener(site.directory / name):
        plugin = await site.serve(endpoint=f"{SEEN_BY_VENDOR}/{name}")
        await until(lambda: plugin.statuses)
    assert site.plugins[0].endpoint == site.directory / name
    assert site.plugins[0].socket == site.directory / SOCKET


async def test_another_plugins_socket_is_not_the_endpoint(site):
    """Some vendors' plugins end, or lose updates, when a second client calls."""
    victim = await site.serve("victim.sock", name="amd.com/gpu")
    await until(lambda: victim.statuses)
    plugin = await site.serve(endpoint=f"{SEEN_BY_VENDOR}/victim.sock")
    await until(lambda: plugin.statuses)
    assert [one.endpoint.name for one in site.plugins] == ["victim.sock", SOCKET]


async def test_a_link_as_the_endpoint_is_not_followed(site, short_dir):
    with listener(short_dir / "evil.sock"):
        (site.directory / ".evil.sock").symlink_to(short_dir / "evil.sock")
        plugin = await site.serve(endpoint=f"{SEEN_BY_VENDOR}/.evil.sock")
        await until(lambda: plugin.statuses)
    assert site.plugins[0].endpoint == site.directory / SOCKET


async def test_links_files_and_hidden_names_are_not_called(site, short_dir):
    outside, hidden = listener(short_dir / "outside.sock"), listener(site.directory / ".hidden.sock")
    (site.directory / "link.sock").symlink_to(short_dir / "outside.sock")
    (site.directory / "folder").symlink_to(short_dir)
    (site.directory / ".dot").mkdir()
    below = listener(site.directory / ".dot" / "x.sock")
    (site.directory / "file.sock").write_text("")
    plugin = await site.serve()
    await until(lambda: plugin.statuses)
    assert [callers(one) for one in (outside, hidden, below)] == [0, 0, 0]
    assert site.resources == [RESOURCE]
    [(where, reason)] = site.troubles
    assert where == str(site.directory)
    assert "symbolic link" in reason
    for one in (outside, hidden, below):
        one.close()


@pytest.mark.parametrize("name", ["x" * 200, "a b%20#?.sock", "é.sock", "line\nbreak.sock"])
async def test_any_name_can_be_called_below_a_long_path(make_site, short_dir, name):
    site = await make_site("d" * 150)
    async with contextlib.AsyncExitStack() as stack:
        plugin = await Site(short_dir, stack).serve("s")
        os.link(short_dir / "s", site.directory / name)
        await until(lambda: plugin.statuses)
    assert site.plugins[0].endpoint == site.directory / name


async def test_a_name_with_a_line_break_is_one_line_in_the_log(site):
    abandoned(site.directory / "line\nbreak.sock")
    await until(lambda: site.troubles)
    assert site.troubles[0][0] == r"'line\nbreak.sock'"


async def test_a_status_that_does_not_arrive_is_sent_again_and_nothing_else(site):
    plugin = Plugin(site.directory / SOCKET)
    plugin.failures_left = 2
    await plugin.start()
    await until(lambda: plugin.statuses)
    assert (plugin.asked, plugin.statuses, site.resources) == (1, [True], [RESOURCE])
    assert len(site.said_of(SOCKET)) == 1
    assert "told to fail" in site.said_of(SOCKET)[0]
    await until(lambda: not site.watch.troubles)
    await plugin.stop()


async def test_a_plugin_that_takes_no_status_is_used_nevertheless(site):
    plugin = await site.serve(kind=Asked)
    await until(lambda: site.troubles)
    assert site.resources == [RESOURCE]
    other = await site.serve("other.sock")
    await until(lambda: other.statuses)
    assert plugin.asked == 1
    assert len(site.troubles) == 1


async def test_a_server_without_the_service_is_asked_once(site):
    server = aio.server()
    server.add_insecure_port(f"unix:{site.directory / SOCKET}")
    await server.start()
    await until(lambda: site.troubles)
    other = await site.serve("other.sock")
    await until(lambda: other.statuses)
    assert len(site.troubles) == 1
    await server.stop(0)


async def test_of_200_sockets_64_are_called_the_newest_first(make_site):
    site = await make_site()
    silent = [listener(site.directory / f"{number:03}.sock", backlog=64) for number in range(199)]
    now = time.time()
    for number in range(199):
        os.utime(site.directory / f"{number:03}.sock", (now - 200 + number, now - 200 + number))
    called = set()
    newest = set(range(199 - MAX_SOCKETS, 199))
    await until(lambda: len(called_now(silent, called)) >= MAX_SOCKETS)
    plugin = await site.serve()
    await until(lambda: plugin.statuses)
    assert called_now(silent, called) == newest
    [reason] = site.said_of(str(site.directory))
    assert reason == "more than 64 sockets: 135 are ignored"
    for number, one in enumerate(silent):
        one.close()
        (site.directory / f"{number:03}.sock").unlink()
    await until(lambda: not site.watch.troubles)


def called_now(silent, called):
    called.update(number for number, one in enumerate(silent) if callers(one))
    return called


async def test_registered_plugins_keep_their_places_beside_newer_sockets(make_site):
    site = await make_site()
    plugin = await site.serve()
    await until(lambda: plugin.statuses)
    silent = [listener(site.directory / f"{number:03}.sock") for number in range(200)]
    await until(lambda: site.troubles)
    late = await site.serve("late.sock", name="example.com/late")
    await until(lambda: late.statuses)
    assert (plugin.asked, site.resources) == (1, [RESOURCE, "example.com/late"])
    for one in silent:
        one.close()


async def test_sockets_that_are_made_without_end_are_called_at_a_limited_rate(make_site, monkeypatch):
    # A second attempt at one socket would take the turn of another.
    for pause in ("FIRST_PAUSE_SECONDS", "LONGEST_PAUSE_SECONDS"):
        monkeypatch.setattr(f"numaplace.daemon.features.relay.registry.watch.{pause}", NEVER_SECONDS)
    now = [0.0]
    site = await make_site(clock=lambda: now[0])
    assert ATTEMPTS_AT_ONCE == 64
    called = set()
    for round_ in range(3):
        names = [f"{round_}-{number}.sock" for number in range(32)]
        made = [listener(site.directory / name) for name in names]
        seen = {f"plugin {name}" for name in names}
        await until(lambda seen=seen: seen <= {task.get_name() for task in asyncio.all_tasks()})
        if round_ < 2:
            # A call whose connection is closed connects again, as gRPC does: sockets count, not connections.
            await until(lambda made=made: called.update(filter(callers, made)) or called >= set(made))
        else:
            assert sum(map(callers, made)) == 0
            now[0] += 10.0
            await until(lambda made=made: any(map(callers, made)))
        for name, one in zip(names, made, strict=True):
            (site.directory / name).unlink()
            one.close()
    assert len(called) == ATTEMPTS_AT_ONCE


async def test_more_files_and_folders_than_are_looked_at_are_said_once(site):
    for number in range(40):
        (site.directory / f"f{number}").mkdir()
    await until(lambda: any("directories" in reason for _, reason in site.troubles))
    for number in range(1100):
        (site.directory / f"{number}").write_text("")
    await until(lambda: any("files" in reason for _, reason in site.troubles))
    assert len(site.troubles) == 2


async def test_sockets_that_have_gone_are_forgotten(site):
    for number in range(3):
        path = site.directory / f"{number}.sock"
        abandoned(path)
        await until(lambda: site.watch.troubles)
        path.unlink()
        await until(lambda: not site.watch.troubles)
    # All that is left: the test, the watch, inotify.
    await until(lambda: len(asyncio.all_tasks()) <= 3)
