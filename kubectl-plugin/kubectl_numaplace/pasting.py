"""Makes the commands that the plugin prints act on the cluster that it has examined.

Users paste these commands, and kubectl and Helm then use the current context, which may be another cluster's.
A daemon does not know the user's options, and may be older or newer than the plugin. So the options are added
here, to every command in any printed text. After ``kubectl numaplace --context staging doctor``::

    do: kubectl numaplace cleanup   becomes   do: kubectl numaplace --context=staging cleanup
    kubectl label pod db-0 ...      becomes   kubectl --context=staging label pod db-0 ...
    helm upgrade numaplace ...      becomes   helm upgrade --kube-context=staging numaplace ...
"""

from __future__ import annotations

import json
import re
import shlex
from dataclasses import dataclass, field

from kubectl_numaplace.arguments import Arguments
from kubectl_numaplace.console import Console
from kubectl_numaplace.usage import COMMANDS

_PRINT_DATA = ("affinity", "kubelet-config", "logs", "scenario", "support")
"""The output of these commands is a manifest, a log or a file, and stays as it is."""

_HELM_NAMES = {
    "--context": "--kube-context",
    "--kubeconfig": "--kubeconfig",
    "--server": "--kube-apiserver",
    "--tls-server-name": "--kube-tls-server-name",
}
_PLACEHOLDER = "CONTEXT"
"""Stands for the options that Helm lacks. Helm rejects an unknown context, so no other cluster is changed."""

_KUBECTL_VERBS = (
    "annotate|api-resources|api-versions|apply|attach|auth|autoscale|certificate|cluster-info|cordon|cp|"
    "create|debug|delete|describe|diff|drain|edit|events|exec|expose|get|label|logs|patch|port-forward|proxy|"
    "replace|rollout|run|scale|set|taint|top|uncordon|version|wait"
)
_HELM_VERBS = "get|history|install|list|rollback|status|test|uninstall|upgrade"
_START = r"(?:(?<![\w./=-])|(?<=\\n))"
"""The start of a word, also after an escaped line break of JSON."""
_OPTION = r"-(?!-help\b)-?[a-zA-Z]"
_NO_SUBJECT = r"(?![\w-])(?!\s+(?:also|could|does|has|instead|lists|shows|still|writes)\b)"
"""A command that is a sentence's subject is no advice: "kubectl exec has failed"."""
_COMMAND = re.compile(
    rf"{_START}(?:kubectl\s+numaplace(?=\s+(?:{_OPTION}|(?:{'|'.join(COMMANDS)}){_NO_SUBJECT}))"
    rf"|(?:kubectl|oc)(?=\s+(?:{_OPTION}|(?:{_KUBECTL_VERBS}){_NO_SUBJECT}))"
    rf"|(?P<helm>helm\s+(?:{_HELM_VERBS})){_NO_SUBJECT})"
)
"""The words of a command after which the options go. A wrapped sentence can have a line break among them."""


@dataclass(frozen=True)
class ClusterConsole(Console):
    """A console that adds the options which select the cluster to each printed command."""

    arguments: Arguments
    _notes: set[str] = field(default_factory=set)

    def say(self, text: str) -> None:
        output = self.arguments.output
        if self.arguments.command in _PRINT_DATA:
            super().say(text)
        elif output == "yaml":
            # The quoting of a value depends on its text, and the plugin has no YAML library.
            super().say(text)
            if self._aimed(text) != text:
                self._note(f"the commands in this output lack your options: {shlex.join(self._options)}")
        else:
            super().say(self._aimed(text, is_json=output == "json"))

    def pass_on(self, messages: str) -> None:
        super().pass_on(self._aimed(messages))

    @property
    def _options(self) -> list[str]:
        return self.arguments.connection.without_credentials()

    def _aimed(self, text: str, *, is_json: bool = False) -> str:
        def with_options(command: re.Match[str]) -> str:
            added = " " + shlex.join(self._helm_options() if command["helm"] else self._options)
            if is_json:
                added = json.dumps(added, ensure_ascii=False)[1:-1]
            # A daemon writes the options of fit's commands itself, because they are also in its YAML.
            return command[0] if text.startswith(added, command.end()) else command[0] + added

        return _COMMAND.sub(with_options, text) if self._options else text

    def _helm_options(self) -> list[str]:
        options = [one.split("=", 1) for one in self._options]
        if lacking := [name for name, _ in options if name not in _HELM_NAMES]:
            self._note(
                f"Helm has no option {lacking[0]}. In the command, replace {_PLACEHOLDER} with a context "
                f"that reaches the same cluster as {shlex.join(self._options)}"
            )
            options = [["--context", _PLACEHOLDER], *(one for one in options if one[0] == "--kubeconfig")]
        return [f"{_HELM_NAMES[name]}={value}" for name, value in options]

    def _note(self, text: str) -> None:
        if text not in self._notes:
            self._notes.add(text)
            self.warn(text)
