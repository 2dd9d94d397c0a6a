"""Admission policies and webhook configurations."""

from __future__ import annotations

import re
from dataclasses import dataclass

from kubectl_numaplace.records.fields import RELEASE_LABEL, Json, each, field, find, label, name_of


@dataclass(frozen=True)
class Policy:
    """An admission policy or its binding. ``kind`` is in lower case."""

    kind: str
    name: str
    release: str
    is_from_chart: bool
    redirects_plugins: bool
    relay_directories: tuple[str, ...]

    @property
    def is_binding(self) -> bool:
        return self.kind.endswith("binding")


@dataclass(frozen=True)
class WebhookConfiguration:
    """A validating or mutating webhook configuration."""

    name: str
    has_gate: bool
    adds_affinity: bool


def read_policy(item: Json) -> Policy:
    # The chart's expression is JSON that maps the kubelet's directories to those of the relay.
    directories = find(each(item, "spec.variables"), "name", "directories").get("expression", "")
    selects_plugins = find(each(item, "spec.matchConditions"), "name", "pod-is-a-device-plugin")
    return Policy(
        kind=item["kind"].lower(),
        name=name_of(item),
        release=label(item, RELEASE_LABEL),
        is_from_chart=bool(re.match(r"numaplace-[0-9]", label(item, "helm.sh/chart"))),
        redirects_plugins=bool(selects_plugins and directories),
        relay_directories=tuple(re.findall(r'":"([^"]*)/plugins_registry"', directories)),
    )


def read_webhook_configuration(item: Json) -> WebhookConfiguration:
    webhooks = each(item, "webhooks")
    return WebhookConfiguration(
        name=name_of(item),
        has_gate=any("gate.numaplace.io" in one["name"] for one in webhooks),
        adds_affinity=any(
            "affinity.numaplace.io" in one["name"] and field(one, "clientConfig.caBundle", "")
            for one in webhooks
        ),
    )
