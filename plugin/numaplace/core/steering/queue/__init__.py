"""A state machine that orders the pods on their way from the binding gate to the kubelet.

*Steering* (``core.steering``) publishes the device topology that suits one pod, so it must know which pod the
kubelet admits next. The kubelet does not say: its calls to a device plugin name no pod. But it admits pods in
the order in which their bindings were stored, and the gate, an admission webhook, can delay a binding. The
queue uses this delay to determine the order. Waiting for each admission would be too slow for a burst. So the
queue plans each pod on the state that it predicts after the previous pod, and checks the predictions against
the kubelet's calls and PodResources Lists.

Terms:

- ``core.steering`` defines a pod's *turn*.
- A pod is *waiting* until it has a place in the order, and *expected* from then on.
- A *plan* has a *step* for each decision of the Topology Manager: the topology to withhold, and the Allocate
  calls (*grants*) that end the step. Without a plan, a pod gets the *true topology*, with nothing withheld.
- Pods of one *shape* have the same requests and annotations, so their plans are interchangeable.

For example, the pods A and B request one GPU each, and C requests two. A is planned on the state from a new
List. Its binding is allowed once the kubelet has received the topology for A. B is planned on the predicted
state after A, and is allowed at once. If B is bound before A, the two pods swap plans. C has another shape,
so it waits until both are bound. The Allocate call for each pod publishes the topology for the next one, and
the last call restores the true topology.

The module ``value`` defines the queue's state, and ``history`` records the pods that have left the queue.
``messages`` has the events and effects, and ``advance`` has the transitions.
``daemon.features.steering.turns.shell`` does the I/O.
"""
