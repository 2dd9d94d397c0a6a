"""The API server takes the documents' examples of types that others define."""

import pytest
from cluster.shell import REPOSITORY
from harness.waiters import until
from operators.site import Site

CASES = {
    "dpdk.yaml": ("multus", "deployments/multus-daemonset-thick.yml", "network-attachment-definitions"),
    "openshift-scc.yaml": (
        "openshift-api",
        "payload-manifests/crds/0000_03_config-operator_01_securitycontextconstraints.crd.yaml",
        "securitycontextconstraints",
    ),
}
"""By example: the checkout and the file with the type's definition, and its name."""


@pytest.mark.parametrize("example", CASES)
def test_an_example_fits_its_definition(site: Site, example: str) -> None:
    name, definition, kind = CASES[example]
    site.run("kubectl", "apply", "-f", str(site.checkout(name) / definition))
    until(lambda: kind in site.run("kubectl", "api-resources", "--cached=false"), f"the type {kind}")
    path = str(REPOSITORY / "docs/examples" / example)
    site.run("kubectl", "apply", "--dry-run=server", "--validate=strict", "-f", path)
