"""Makes ``study`` importable: it is in the repository's root, outside the package."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
