"""A simulated node with NVIDIA's plugin, whose GPUs are named by letters."""

from itertools import count

from numaplace.core.model.names import Strategy
from numaplace.simulate.scenario.records import Create, Delete

from study.play import pod_of
from study.worlds import GPU


class LetterNode:
    """Pods hold all GPUs of the layout but the ``free`` ones, which were freed at the same time."""

    def __init__(self, layout, free=None, strategy=Strategy.MOST_ALLOCATED):
        self._simulator, self._numbers, self._pods = layout.simulator(strategy), count(), {}
        for _ in layout.node_of:
            self.admit(1)
        for gpu in list(self._pods) if free is None else free:
            self.delete(gpu)

    def admit(self, size):
        pod = pod_of(next(self._numbers), {GPU: size})
        (self.last,) = self._simulator.play(Create(pod), number=0).containers
        gpus = "".join(sorted(gpu[-1] for gpu in self.last.devices[GPU].ids))
        self._pods[gpus] = pod.name
        return gpus

    def delete(self, gpus):
        self._simulator.play(Delete(self._pods.pop(gpus)), number=0)

    def would_give(self, size):
        self.delete(gpus := self.admit(size))
        return gpus

    def view(self):
        return self._simulator.node.view()
