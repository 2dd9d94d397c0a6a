"""Finds the documents and examples that help texts and advice mention.

The wheel and the image install a copy of them.
"""

import os
import re
import shlex
import sysconfig
from pathlib import Path

_CHECKOUT_DOCS = Path(__file__).parents[3] / "docs"
_MENTION = re.compile(r"(?<![\w/.-])docs/[\w/-]+\.\w+")


def with_installed_paths(text: str) -> str:
    """Replace each ``docs/...`` with the path of the installed file, quoted for a shell.

    The text is left unchanged in a source checkout, where the relative paths are right. It is also left
    unchanged in a pod, because the user reads the output on another machine, which lacks the pod's files.
    """
    if (_CHECKOUT_DOCS / "examples").is_dir() or "KUBERNETES_SERVICE_HOST" in os.environ:
        return text
    share = Path(sysconfig.get_path("data"), "share/numaplace")
    return _MENTION.sub(lambda m: shlex.quote(str(share / m[0])) if (share / m[0]).is_file() else m[0], text)
