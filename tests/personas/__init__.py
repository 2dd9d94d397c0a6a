"""Six fake device plugins that behave like the vendors' own, in a test's event loop or as a process.

A ``Vendor`` describes a real plugin's behaviour as data, and a ``Persona`` is a running fake that follows
such a description. ``python -m personas --help`` says how to run one.
"""

from personas.persona import Persona
from personas.service import Call, Registered
from personas.vendor import Exit, Vendor
from personas.vendors import AMD, INTEL, NVIDIA, NVIDIA_NEXT, SMARTER, SQUAT, SRIOV, VENDORS, shared

__all__ = [
    "AMD",
    "INTEL",
    "NVIDIA",
    "NVIDIA_NEXT",
    "SMARTER",
    "SQUAT",
    "SRIOV",
    "VENDORS",
    "Call",
    "Exit",
    "Persona",
    "Registered",
    "Vendor",
    "shared",
]
