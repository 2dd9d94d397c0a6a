"""The timeouts and intervals of the *relay*, which forwards the kubelet's calls to vendor plugins."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RelayTimes:
    """Durations in seconds.

    They include every wait of the relay that can decide whether a pod is admitted.
    """

    grace: float = 10.0
    """How long a resource stays registered, with unchanged devices, after its plugin has disconnected."""
    admission_wait: float = 2.0
    """How long admissions wait in total, during one outage, for a plugin that is not listening yet.

    The kubelet admits pods in the loop that also restarts containers (``syncLoopIteration``), so this wait
    can delay the plugin's restart. Waiting helps only if the restart has already begun, or happens within the
    plugin's process.
    """
    expiry: float = 300.0
    """A resource is dropped after this long without a plugin, as in the kubelet.

    This does not apply to a resource that the configuration names explicitly.
    """
    stable: float = 10.0
    """A plugin must stay connected for this long to get the full ``grace`` again."""
    slow: float = 3.0
    """A call that takes longer is reported, and numaplace probes whether the plugin still responds."""
    silent: float = 60.0
    """If a plugin is unresponsive for this long, the waiting pod is rejected and other admissions go on.

    An attempt to connect also ends then.
    """
    call: float = 300.0
    """The timeout of Allocate and PreStartContainer while the plugin still responds to probes.

    The kubelet has no timeout for Allocate, and admits no other pod meanwhile. After 5 minutes it reports
    itself as unhealthy (``syncLoopHealthCheck``).
    """
    choice: float = 30.0
    """The timeout of GetPreferredAllocation.

    The kubelet has no timeout for this call, and NVIDIA's plugin can need 16 to 30 s.
    """
    connect: float = 5.0
    """The timeout of GetDevicePluginOptions, and of the wait for the first device list.

    A scan waits this long for a plugin, and then leaves the attempt running (``attach.dials``).
    """
    empty_first: float = 6.0
    """How long an empty first device list is held back.

    Intel's plugin sends an empty list when it starts, and scans for devices every 5 s.
    """
    first_retry: float = 0.05
    longest_retry: float = 5.0
    forgotten: float = 10.0
    """A socket that predates the relay's start is removed if its plugin has not registered by this time.

    Some plugins detect a new kubelet only by the removal of their own socket.
    """
    recall: float = 2.0
    """The timeout for reading ``relay.json``, in which the previous daemon has saved its plugins."""
    write_retry: float = 5.0
    """The pause after a failed write of ``relay.json``."""
    adopt: float = 0.5
    """How long a starting relay tries to reconnect to the plugins in ``relay.json``.

    The relay accepts new registrations only afterwards.
    """
