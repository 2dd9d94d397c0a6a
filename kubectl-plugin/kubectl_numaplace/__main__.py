"""The entry point. Pythons that are too old for the other modules can still parse this one."""

import sys

OLDEST_PYTHON = (3, 9)

if sys.version_info < OLDEST_PYTHON:
    sys.exit("kubectl numaplace: needs Python 3.9 or newer, but python3 is " + sys.version.split()[0])
else:
    from kubectl_numaplace.main import main

    sys.exit(main())
