"""Copy the chart for a release: it names its image, and links to the manual instead of a checkout's files.

::

    python -m hack.published DIRECTORY IMAGE CHART_URL SOURCE_URL
"""

import re
import shutil
import sys
from pathlib import Path

import yaml

from hack import readme

_EMPTY_IMAGE = re.compile(r'  # Required: there is no published image yet\..*\n  repository: ""\n')
_DOCS = re.compile(r"(?<![\w/])docs/([\w/-]+\.(\w+))")


def linked(text: str, source: str, tag: str) -> str:
    """Replace each ``docs/...`` with its URL on GitHub. Examples get the raw file, for kubectl."""
    return _DOCS.sub(lambda m: f"{source}/{'blob' if m[2] == 'md' else 'raw'}/{tag}/docs/{m[1]}", text)


def copy(directory: Path, *, image: str, chart_url: str, source: str) -> None:
    """Write the chart to ``directory``. ``image`` has no tag: the chart's default is its ``appVersion``."""
    shutil.copytree(readme.CHART, directory)
    description, values = directory / "Chart.yaml", directory / "values.yaml"
    version = yaml.safe_load(description.read_text())["version"]
    description.write_text(f"{description.read_text()}home: {source}\nsources: [{source}]\n")
    text, count = _EMPTY_IMAGE.subn(
        f"  # The image of this release.\n  repository: {image}\n", values.read_text()
    )
    if count != 1:
        raise ValueError("values.yaml: image.repository and its comment were not found")
    values.write_text(text.replace('runbookUrl: ""', "runbookUrl: docs/troubleshooting.md"))
    page = readme.text(directory, package=f"{chart_url} --version {version}")
    (directory / "README.md").write_text(re.sub(r"(?m)^image:\n  repository: .*\n", "", page))
    for file in (values, directory / "README.md", *(directory / "templates").iterdir()):
        file.write_text(linked(file.read_text(), source, f"v{version}"))


if __name__ == "__main__":
    target, image_name, url, source_url = sys.argv[1:]
    copy(Path(target), image=image_name, chart_url=url, source=source_url)
