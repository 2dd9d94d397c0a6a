"""``make`` installs with uv, from where pip would install, and finishes an interrupted installation."""

from pathlib import Path

import pytest

from requirements.half_installed import forget_incomplete
from requirements.uv_as_pip import pip_settings, uv_environment


def test_the_environment_wins_over_the_command_and_that_over_global():
    listing = """\
:env:.default-timeout='180'
:env:.index-url=''
download.cert='/other.pem'
global.index-url='https://global.example.com/simple'
global.timeout='5'
install.index-url='https://install.example.com/simple?a=b'
"""
    assert pip_settings(listing) == {"index-url": "https://install.example.com/simple?a=b", "timeout": "180"}


def test_uv_gets_the_indexes_and_certificates_of_pip(tmp_path):
    settings = {
        "index-url": "https://a.example.com",
        "extra-index-url": "\nhttps://b.example.com\nhttps://c.example.com",
        "find-links": f"{tmp_path} {tmp_path}/missing https://d.example.com",
        "cert": "/pip.pem",
        "timeout": "1.5",
    }
    expected = {
        "UV_DEFAULT_INDEX": "https://a.example.com",
        "UV_INDEX": "https://b.example.com https://c.example.com",
        "UV_FIND_LINKS": f"{tmp_path},https://d.example.com",
        "SSL_CERT_FILE": "/pip.pem",
        "UV_HTTP_TIMEOUT": "2",
    }
    assert uv_environment(settings, {"REQUESTS_CA_BUNDLE": "/requests.pem"}).items() >= expected.items()


def test_without_settings_only_the_certificates_of_requests_are_added():
    environment = uv_environment({}, {"REQUESTS_CA_BUNDLE": "/requests.pem"})
    assert environment["SSL_CERT_FILE"] == "/requests.pem"
    assert not environment.keys() & {"UV_DEFAULT_INDEX", "UV_INDEX", "UV_FIND_LINKS"}


def install(environment: Path, name: str) -> Path:
    info = environment / f"lib/python3.15/site-packages/{name}-1.0.dist-info"
    info.mkdir(parents=True)
    files = [f"{name}.py", f"{info.name}/INSTALLER", f"{info.name}/RECORD"]
    for file in files:
        (info.parent / file).touch()
    (info / "RECORD").write_text("".join(f"{file},,\n" for file in [*files, f"__pycache__/{name}.pyc"]))
    return info


INTERRUPTIONS = {
    "before the list of files": lambda info: (info / "RECORD").unlink(),
    "before the scripts": lambda info: (info / "RECORD").write_text(f"{info.name}/RECORD,,\n"),
    "before a module": lambda info: (info.parent / f"{info.name.partition('-')[0]}.py").unlink(),
}


@pytest.mark.parametrize("interrupt", INTERRUPTIONS.values(), ids=INTERRUPTIONS)
@pytest.mark.parametrize("name", ["pip", "uv", "PyYAML", "prometheus_client", "numaplace"])
def test_only_our_incomplete_packages_are_installed_again(tmp_path, name, interrupt):
    half, whole, users = (install(tmp_path, one) for one in (name, "grpcio", "of_the_user"))
    interrupt(half)
    interrupt(users)
    forget_incomplete(tmp_path)
    assert set(half.parent.glob("*.dist-info")) == {whole, users}
