"""Make pip and uv forget the packages that an interrupted installation has left incomplete.

Both take a package for installed as soon as its ``.dist-info`` directory exists. So after Ctrl-C, they would
never add its other files. Without that directory, they install the package again. Packages that the Makefile
does not install are left alone, because the environment may be the user's own.

::

    python3 requirements/half_installed.py .venv
"""

import csv
import re
import shutil
import sys
from pathlib import Path


def our_packages() -> set[str]:
    locks = "\n".join(file.read_text() for file in Path(__file__).parent.glob("*.lock"))
    return {"pip", "numaplace", *re.findall(r"(?m)^[\w-]+", locks.replace("-", "_"))}


def is_whole(info: Path) -> bool:
    """Return whether the package's files exist, and its installer has finished.

    ``RECORD`` lists the files. An installer's last step is to add those that it has written itself, such as
    ``INSTALLER`` and the scripts.
    """
    if not (info / "RECORD").exists():
        return False
    lines = (info / "RECORD").read_text(errors="replace").splitlines()
    files = [info.parent / row[0] for row in csv.reader(lines) if row and not row[0].endswith(".pyc")]
    return info / "INSTALLER" in files and all(file.exists() for file in files)


def forget_incomplete(environment: Path) -> None:
    ours = our_packages()
    for info in list(environment.glob("lib/*/site-packages/*.dist-info")):
        if info.name.partition("-")[0].lower() in ours and not is_whole(info):
            shutil.rmtree(info)


if __name__ == "__main__":
    forget_incomplete(Path(sys.argv[1]))
