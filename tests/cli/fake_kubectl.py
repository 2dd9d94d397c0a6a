"""Stands in for kubectl: answers from ``site`` in its folder, and keeps each call in ``calls``.

``site``: ``pods`` (what the plugin's template prints, one line each), ``nodes``, ``refused`` (what
this user may not do), ``said`` (pod, or pod and command -> [standard output, standard error, exit code] of
exec and logs). ``plugins`` are the lines about device plugins' pods. What is sent to commands is in
``stdin``.

Each call is a process, so this avoids json and pathlib, which would double its CPU time.
"""

from __future__ import annotations

import marshal
import sys
from itertools import dropwhile

HERE = sys.argv[1]
ARGUMENTS = sys.argv[2:]
with open(f"{HERE}/site", "rb") as site:
    SITE = marshal.load(site)


def after(*names: str) -> str:
    """The value of an option, empty without one."""
    for name, value in zip(ARGUMENTS, [*ARGUMENTS[1:], ""], strict=True):
        if name in names:
            return value
    return ""


def forbidden(what: str) -> int:
    sys.stderr.write(f"Error from server (Forbidden): {what} is forbidden\n")
    return 1


def main() -> int:
    with open(f"{HERE}/calls", "a") as calls:
        calls.write(f"{ARGUMENTS!r}\n")
    words = list(dropwhile(lambda word: word.startswith("-"), ARGUMENTS))
    refused = SITE.get("refused", [])
    match words[:2]:
        case ["auth", "can-i"]:
            asked = " ".join([*words[2:4], after("--subresource")]).strip()
            sys.stdout.write("no\n" if asked in refused else "yes\n")
            return 0
        case ["get", "pods"] if after("--output").startswith("go-template="):
            if "list pods everywhere" in refused:
                return forbidden("pods")
            sys.stdout.writelines(f"{line}\n" for line in SITE.get("plugins", ()))
            return 0
        case ["get", "pods"]:
            if "list pods" in refused:
                return forbidden("pods")
            sys.stdout.writelines(f"{line}\n" for line in SITE["pods"])
            return 0
        case ["get", "pod"]:
            sys.stdout.write('{"kind": "Pod"}' if after("--output") == "json" else SITE["said"]["node"][0])
            return 0
        case ["get", "validatingwebhookconfigurations"]:
            sys.stdout.write("np|gate.numaplace.io\n" if "binding" in SITE["said"] else "other|example.com\n")
            return 0
        case ["create", "--raw"] if words[2].endswith("?dryRun=All"):
            with open(f"{HERE}/stdin", "w") as received:
                received.write(sys.stdin.read())
            sys.stderr.write(SITE["said"]["binding"][1])
            return 1
        case ["get", "node"]:
            return 0 if words[2] in SITE["nodes"] else 1
        case ["exec" | "logs" as verb, "--namespace"]:
            if (f"{verb} pods" if verb == "logs" else "create pods exec") in refused:
                return forbidden(verb)
            said, command = SITE["said"], words[words.index("--") + 2] if "--" in words else verb
            out, err, code = said.get(f"{words[3]} {command}") or said[words[3]]
            if "--stdin" in words:
                with open(f"{HERE}/stdin", "a") as received:
                    received.write(f"{sys.stdin.read()}\n")
            sys.stdout.write(out)
            sys.stderr.write(err)
            return int(code)
    raise SystemExit(f"fake kubectl does not know {ARGUMENTS}")


raise SystemExit(main())
