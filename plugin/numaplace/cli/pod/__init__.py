"""Commands about the pods of a manifest or scenario: ``explain`` and ``affinity``."""
