"""Gives the tests and their child processes the same environment, whoever runs them."""

import atexit
import os
import shutil
import tempfile

KEPT_PREFIXES = (
    # Programs and modules are found as in the caller's shell.
    *("PATH", "LD_LIBRARY_PATH", "PYTHONPATH", "PYTHONHOME"),
    # Options of the test run.
    *("PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX", "PYTHONHASHSEED"),
    *("PYTEST_", "PY_COLORS", "COVERAGE_"),
    *("NUMAPLACE_TEST_", "NUMAPLACE_HELM", "NUMAPLACE_PROMTOOL", "NUMAPLACE_PROMQL"),
)


def isolate() -> None:
    """Remove all other variables, such as a proxy's or a pod's, and hide the caller's home directory."""
    tempfile.tempdir = _temporary_directory()
    home = tempfile.mkdtemp(prefix="np-home-")
    atexit.register(shutil.rmtree, home, ignore_errors=True)
    for name in [name for name in os.environ if not name.startswith(KEPT_PREFIXES)]:
        del os.environ[name]
    os.environ.update(
        HOME=home,
        TMPDIR=tempfile.tempdir,
        # pytest puts this name into each ``tmp_path``.
        LOGNAME=str(os.getuid()),
        LANG="C.UTF-8",
        # Each API client would take 30 ms to load the system's certificate authorities.
        SSL_CERT_FILE=os.devnull,
        # As the command line does: gRPC's threads would log closed connections between the tests.
        GRPC_VERBOSITY="ERROR",
    )
    os.umask(0o022)


def _temporary_directory() -> str:
    """Prefer a short path, because messages wrap and cut long ones. Tests also run scripts from there."""
    for directory in ("/tmp", "/var/tmp"):
        if os.access(directory, os.W_OK | os.X_OK) and not os.statvfs(directory).f_flag & os.ST_NOEXEC:
            return directory
    return tempfile.gettempdir()
