import pytest
from effort import examples
from google.protobuf.message import DecodeError
from hypothesis import given, settings
from hypothesis import strategies as st
from numaplace.adapters.kubelet.api import pods_pb2 as pb
from numaplace.adapters.kubelet.calls import TOO_LARGE
from numaplace.adapters.kubelet.podsapi.convert import PodsDecoder
from numaplace.core.model.pod import Container, ContainerKind, Pod, PodUid, QosClass
from numaplace.util.errors import PeerError
from opt_out_values import OPT_OUT_VALUES
from pods_side import marshalled, reply, resources

some_pods = st.lists(st.sampled_from([marshalled(name, {"x/y": "1"}) for name in "abcdef"]), max_size=5)
often = settings(max_examples=examples(90))


def plainly(raw: bytes) -> tuple[Pod, ...] | None:
    try:
        return PodsDecoder().decode(reply(*pb.ListPodsResponse.FromString(raw).pods))
    except DecodeError:
        return None


def decoded(decoder: PodsDecoder, raw: bytes) -> tuple[Pod, ...] | None:
    try:
        return decoder.decode(raw)
    except PeerError:
        return None


@often
@given(st.lists(some_pods | st.lists(st.binary(max_size=9), max_size=2), min_size=1, max_size=5))
def test_decoding_a_series_of_replies_equals_converting_each(series):
    decoder = PodsDecoder()
    for pods in series:
        assert decoder.decode(reply(*pods)) == plainly(reply(*pods))


@often
@given(some_pods, st.binary(max_size=12), st.integers(0, 200))
def test_damaged_replies_are_judged_as_the_full_parser_does(pods, damage, at):
    raw = reply(*pods)
    damaged = raw[:at] + damage + raw[at + 1 :]
    decoder = PodsDecoder()
    decoder.decode(raw)
    assert decoded(decoder, damaged) == plainly(damaged)
    assert decoder.decode(raw) == plainly(raw)


def test_unchanged_pods_are_never_parsed_again(monkeypatch):
    decoder = PodsDecoder()
    a, b, c = decoder.decode(reply(*map(marshalled, "abc")))
    parsed = []
    real = pb.Pod.FromString
    monkeypatch.setattr(
        "numaplace.adapters.kubelet.podsapi.convert.pb",
        _Counting(pb, lambda raw: parsed.append(raw) or real(raw)),
    )
    assert [id(one) for one in decoder.decode(reply(*map(marshalled, "abc")))] == [id(a), id(b), id(c)]
    changed = marshalled("b", {"cpu": "1"})
    after = decoder.decode(reply(marshalled("0"), marshalled("a"), changed, marshalled("c"), marshalled("d")))
    assert (after[1] is a, after[3] is c) == (True, True)
    assert parsed == [marshalled("0"), changed, marshalled("d")]


def test_a_change_at_the_end_of_a_long_pod_is_noticed():
    decoder, pod = PodsDecoder(), pb.Pod.FromString(marshalled("a"))
    pod.metadata.annotations["other"] = "x" * 8192
    for phase, names in (("Running", ["a"]), ("Failed", [])):
        pod.status.phase = phase
        assert [one.name for one in decoder.decode(reply(pod.SerializeToString()))] == names


class _Counting:
    """The module of messages, with another way to parse pods."""

    def __init__(self, module, from_string) -> None:
        self._module = module
        self.Pod = type("Pod", (), {"FromString": staticmethod(from_string)})

    def __getattr__(self, name: str) -> object:
        return getattr(self._module, name)


def test_a_pod_with_everything():
    message = pb.Pod(
        metadata=pb.ObjectMeta(
            name="p", namespace="n", uid="u", annotations={"numaplace.io/strategy": "none", "other": "x"}
        ),
        spec=pb.PodSpec(
            containers=[
                pb.Container(name="main", resources=resources({"cpu": "2", "memory": "1Gi", "x/y": "3"}, {}))
            ],
            init_containers=[
                pb.Container(name="side", restart_policy="Always", resources=resources({"cpu": "500m"})),
                pb.Container(name="first"),
            ],
            resources=resources({"cpu": "8"}, {"cpu": "4"}),
            overhead={"cpu": pb.Quantity(string="250m")},
        ),
    )
    (pod,) = PodsDecoder().decode(reply(message.SerializeToString()))
    amounts = {"cpu": 2000, "memory": 1 << 30, "x/y": 3}
    assert pod == Pod(
        PodUid("u"),
        "n",
        "p",
        (Container("main", amounts, amounts),),
        (
            Container("side", {"cpu": 500}, {"cpu": 500}, ContainerKind.SIDECAR),
            Container("first", kind=ContainerKind.INIT),
        ),
        pod_level=True,
        pod_requests={"cpu": 4000},
        overhead={"cpu": 250},
        annotations={"numaplace.io/strategy": "none"},
    )
    assert pod.qos is QosClass.BURSTABLE


@pytest.mark.parametrize("bad", [marshalled(""), marshalled("b", {"cpu": "much"}), b"\xff\xff"])
def test_a_pod_that_cannot_be_read_does_not_cost_the_others(bad):
    found = PodsDecoder().decode(reply(marshalled("a"), bad, marshalled("c")))
    assert [pod.name for pod in found] == ["a", "c"]


@pytest.mark.parametrize("start", [b"", b"\x12\x00"], ids=["pods", "pods and an unknown field"])
def test_more_pods_than_any_node_has_are_refused(start: bytes) -> None:
    with pytest.raises(PeerError) as refused:
        PodsDecoder().decode(start + b"\x0a\x00" * 7_000_000)
    assert refused.value.code == TOO_LARGE


def test_a_pod_that_is_made_to_take_memory_is_left_out() -> None:
    good, bad = marshalled("a"), marshalled("b") + b"\x12\x80\x80\x40" + b"\x0a\x00" * (1 << 19)
    assert [one.name for one in PodsDecoder().decode(reply(good, bad))] == ["a"]


def test_the_pods_api_has_the_limits_of_the_api_server(monkeypatch):
    monkeypatch.setattr("numaplace.core.model.pod_size.BUDGET_BYTES", 4000)
    crowded = pb.Pod.FromString(marshalled("crowded"))
    crowded.spec.containers.extend([pb.Container(name="c")] * 512)
    hungry = marshalled("hungry", {f"a.com/r{number}": "0" for number in range(200)})
    small = [marshalled(name) for name in "abc"]
    decoder = PodsDecoder()
    for pods, names in (([crowded.SerializeToString(), hungry, *small], "ab"), (small[1:], "bc")):
        assert decoder.decode(reply(*pods)) == plainly(reply(*pods))
        assert [pod.name for pod in plainly(reply(*pods))] == list(names)


def test_a_pending_resize_counts_as_the_kubelet_has_allocated() -> None:
    message = pb.Pod.FromString(marshalled("a", {"cpu": "28", "memory": "1Gi", "x/y": "1"}))
    message.spec.resources.CopyFrom(resources({"cpu": "30"}))
    message.status.container_statuses.add(name="main").allocated_resources["cpu"].string = "2"
    message.status.allocated_resources["cpu"].string = "4"
    [pod] = PodsDecoder().decode(reply(message.SerializeToString()))
    amounts = {"cpu": 2000, "memory": 1 << 30, "x/y": 1}
    assert (pod.containers, pod.pod_requests) == ((Container("main", amounts, amounts),), {"cpu": 4000})


@pytest.mark.parametrize(("value", "declines"), OPT_OUT_VALUES.items())
def test_the_label_that_declines_the_marker_is_read(value, declines):
    message = pb.Pod.FromString(marshalled("a"))
    message.metadata.labels["numaplace.io/inject-marker"] = value
    (pod,) = PodsDecoder().decode(reply(message.SerializeToString()))
    assert pod.declines_marker is declines


def test_only_containers_whose_env_has_nvidias_variable_are_named():
    pod = pb.Pod.FromString(marshalled("a"))
    pod.spec.containers[0].env.add(name="NVIDIA_DRIVER_CAPABILITIES")
    pod.spec.init_containers.add(name="init").env.add(name="NVIDIA_VISIBLE_DEVICES")
    [found] = PodsDecoder().decode(reply(pod.SerializeToString()))
    assert found.sets_visible_gpus == ("init",)
