"""The queue of turns: the pods on their way from the binding gate to the kubelet, as a state machine.

*Steering* (``core.steering``) publishes the device topology that suits one pod, so it must know which pod the
kubelet admits next. The kubelet does not say: its calls to a device plugin name no pod. But it admits pods in
the order in which their bindings were stored, and the gate, an admission webhook, can delay a binding. The
queue uses this delay to determine the order. Waiting for each admission would be too slow for a burst. So the
queue plans each pod on the state that it predicts after the previous pod, and checks the predictions against
the kubelet's calls and PodResources Lists.

Terms:

- A *turn* lasts from the response to the gate until a List shows the pod admitted.
- A pod is *waiting* until it has a place in the order, and *expected* from then on.
- A *plan* has a *step* for each decision of the Topology Manager: the topology to withhold, and the Allocate
  calls (*grants*) that end the step. Without a plan, a pod gets the *true topology*, with nothing withheld.
- Pods of one *shape* have the same requests and annotations, so their plans are interchangeable.

For example, the pods A and B request one GPU each, and C requests two. A is planned on the state of a new
List, and allowed once the kubelet has its topology. B is planned on the state after A, and allowed at once:
if B is bound first, the two swap plans. C has another shape, so it waits until both are bound. The Allocate
call for each pod publishes the topology for the next one, and the last call restores the true topology.

``value`` is the state, with ``history`` for pods that have left. ``messages`` has the events and effects, and
``advance`` the transitions. ``daemon.features.steering.turns.shell`` does the I/O.
"""
