"""The *relay*: puts numaplace between the kubelet and vendors' device plugins, to choose pods' devices.

A plugin is connected in one of two ways:

- A *redirected* plugin registers with numaplace instead of the kubelet. numaplace reads its device list, and
  serves the resource to the kubelet (see the module ``relayed``).
- An *attached* plugin registers with the kubelet as usual. numaplace then registers the same resource as a
  newer endpoint, and so gets the kubelet's calls (see the package ``attach``).

In both cases, numaplace forwards Allocate to the plugin. Start reading at the module ``relay``.
"""
