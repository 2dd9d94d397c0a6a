"""The plugin's side of the container runtime's Node Resource Interface (NRI), in pure Python.

To write a plugin, implement ``plugin.Plugin``. ``connection.serve`` keeps that plugin connected to the
runtime. The package imports only protobuf and ``util``. It follows containerd/nri v0.12.5, and works with
runtimes from v0.3 (containerd 1.7) on.
"""
