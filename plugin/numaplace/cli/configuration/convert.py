"""``numaplace config convert FILE``: converts the SR-IOV device plugin's configuration to numaplace's."""

from argparse import ArgumentParser, Namespace
from pathlib import Path

from numaplace.cli.console import Console
from numaplace.config.load import MAX_FILE_BYTES
from numaplace.config.sriov_plugin import (
    DEFAULT_PREFIX,
    OPERATOR_PREFIX,
    RESOURCE_LIST,
    convert,
    described,
    from_operator,
    resource_list_of,
)
from numaplace.config.yamlfile.document import none_ours, parse_document, read_text
from numaplace.util.errors import ConfigError

DESCRIPTION = """\
Prints a numaplace configuration for the resources of the SR-IOV network device plugin. FILE is the plugin's
JSON configuration, the ConfigMap of the plugin or of the SR-IOV network operator, or the NicClusterPolicy of
NVIDIA's network operator. Each setting that cannot be converted is reported with its line."""
EPILOG = """\
exit codes: 0 fully converted, 1 partly converted, 2 bad input
example: kubectl get configmap sriovdp-config -n kube-system -o yaml >old.yaml
         numaplace config convert old.yaml >config.yaml"""


def add_options(parser: ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", type=Path, help="the plugin's configuration")
    parser.add_argument(
        "--key",
        metavar="KEY",
        default="",
        help="the ConfigMap's data key to convert; the operator has one for each node",
    )
    parser.add_argument(
        "--resource-prefix",
        metavar="DOMAIN",
        default="",
        help=f"domain for resource names without one, as the plugin's flag (default: {DEFAULT_PREFIX}, or "
        f"{OPERATOR_PREFIX} in the operator's files)",
    )


def run(arguments: Namespace, console: Console) -> int:
    """Print the configuration; return the exit code. Raises ``ConfigError`` for another kind of file."""
    file: Path = arguments.file
    text = read_text(file, max_bytes=MAX_FILE_BYTES)
    if reason := described(text):
        raise ConfigError((f"{file}: {reason}",))
    top, _ = parse_document(
        text, source=str(file), list_key=RESOURCE_LIST, several_key="items", is_ours=none_ours
    )
    found = resource_list_of(top, key=arguments.key)
    prefix = arguments.resource_prefix or (OPERATOR_PREFIX if from_operator(found) else DEFAULT_PREFIX)
    converted = convert(found, prefix=prefix)
    for problem in converted.left_out:
        console.warn(f"not converted: {problem}")
    resources = list(converted.resources)
    console.say_file({"resources": resources}, arguments.output)
    return 1 if converted.left_out else 0
