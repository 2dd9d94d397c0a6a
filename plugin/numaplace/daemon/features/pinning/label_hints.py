"""Lists the running pods whose label for exclusive CPUs needs attention (``core.pinning.label_hints``)."""

from collections.abc import Iterator

from numaplace.api.nri import HintedPod
from numaplace.core.pinning.label_hints import label_hint
from numaplace.core.state.attribution import Specs
from numaplace.daemon.features.pinning.running import RunningContainers
from numaplace.daemon.features.pinning.specs import as_labelled, known_spec


def hinted_pods(containers: RunningContainers, specs: Specs) -> Iterator[HintedPod]:
    sandboxes = {running.pod.key: running.pod for running in containers.by_id.values()}
    for key in sorted(sandboxes):
        spec = known_spec(sandboxes[key], specs)
        if spec and (found := label_hint(spec, running=as_labelled(spec, sandboxes[key]))):
            yield HintedPod(*key, *found)
