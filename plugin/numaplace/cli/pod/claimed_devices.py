"""Counts the devices that a workload requests through DRA claims.

The counts come from the ResourceClaimTemplates in the workload's own manifest file.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any

import msgspec

from numaplace.config.yamlfile.document import Section, items_at, plain_value, text_at
from numaplace.core.model.names import ResourceName
from numaplace.core.scheduling.keys import DEVICE_CLASS_PREFIX
from numaplace.simulate.scenario.manifests import CLAIM_TEMPLATE, ManifestError, Workload

_ClassName = Annotated[str, msgspec.Meta(pattern=r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")]


class _Exactly(msgspec.Struct, rename="camel"):
    device_class_name: _ClassName | None = None
    count: Annotated[int, msgspec.Meta(ge=1)] = 1
    allocation_mode: str = "ExactCount"
    selectors: list[Any] | None = None
    admin_access: bool | None = None


class _Request(_Exactly, rename="camel"):
    """A device request of a claim.

    API version v1beta1 has no field ``exactly``. There, fields such as ``count`` are directly in the request,
    so this class inherits them.
    """

    name: str = ""
    exactly: _Exactly | None = None


class _Devices(msgspec.Struct):
    requests: list[_Request] | None = None
    constraints: list[Any] | None = None


class _ClaimSpec(msgspec.Struct):
    devices: _Devices = msgspec.field(default_factory=_Devices)


class _TemplateSpec(msgspec.Struct):
    spec: _ClaimSpec


class _Meta(msgspec.Struct):
    name: str = ""
    namespace: str | None = None


class _Template(msgspec.Struct):
    metadata: _Meta
    spec: _TemplateSpec


@dataclass(slots=True)
class Claimed:
    """The devices that a workload's claims request.

    ``counts`` has the number of devices of each DeviceClass, under the class's extended resource name.
    ``uncounted`` describes each claim or request that could not be counted, with the reason.
    """

    counts: Counter[ResourceName] = field(default_factory=Counter)
    uncounted: list[str] = field(default_factory=list)


class ClaimTemplates:
    """The ResourceClaimTemplates of a file. An invalid template raises ``ManifestError``."""

    def __init__(self, templates: Sequence[Section]) -> None:
        self._devices = {
            (template.metadata.namespace or "", template.metadata.name): template.spec.spec.devices
            for template in map(_read, templates)
        }

    def claimed_by(self, workload: Workload) -> Claimed:
        """Count the devices that the workload's claims request.

        A request is counted only if it does not matter which devices of its DeviceClass it gets. For example,
        a request with selectors is not counted, and neither are the requests of a claim with constraints.
        """
        claimed = Claimed()
        for entry in items_at(workload.template_section, "spec", "resourceClaims"):
            claim, name = f"claim {text_at(entry, 'name')}", text_at(entry, "resourceClaimTemplateName")
            devices = self._devices.get((workload.pod.namespace, name), self._devices.get(("", name)))
            if not name:
                claimed.uncounted.append(f"{claim} (it has no template, and may be allocated already)")
            elif devices is None:
                claimed.uncounted.append(f"{claim} (add the {CLAIM_TEMPLATE} {name} to the file)")
            elif devices.constraints:
                claimed.uncounted.append(f"{claim} (its constraints choose the devices)")
            else:
                for request in devices.requests or ():
                    _count(request, claim, claimed)
        return claimed


def _read(template: Section) -> _Template:
    try:
        return msgspec.convert(plain_value(template), _Template)
    except msgspec.ValidationError as error:
        name = text_at(template, "metadata", "name")
        raise ManifestError([f"{template.where}: {CLAIM_TEMPLATE} {name}: {error}"]) from error


def _count(request: _Request, claim: str, claimed: Claimed) -> None:
    exactly = request.exactly or request
    if exactly.admin_access:
        return
    if exactly.device_class_name and exactly.allocation_mode == "ExactCount" and not exactly.selectors:
        claimed.counts[ResourceName(DEVICE_CLASS_PREFIX + exactly.device_class_name)] += exactly.count
    else:
        reason = "only an exact count without selectors or alternatives is known"
        claimed.uncounted.append(f"request {request.name} of {claim} ({reason})")
