"""The codes of findings are a stable interface; ``cases/doctor_codes.txt`` lists them by check."""

import ast
import re
from pathlib import Path

from doctor_site import CODES
from numaplace.doctor import checks
from numaplace.doctor.checks.steering import LASTING
from numaplace.doctor.checks.table import CHECKS


def read_names():
    """Return the top-level definitions of each module of checks, and the origin of each imported name."""
    definitions, origins = {}, {}
    for file in Path(checks.__file__).parent.glob("*.py"):
        module = f"{checks.__name__}.{file.stem}"
        for node in ast.parse(file.read_text()).body:
            match node:
                case ast.FunctionDef(name=name) | ast.Assign(targets=[ast.Name(id=name)]):
                    definitions[module, name] = node
                case ast.ImportFrom(module=source, names=names):
                    origins |= {(module, alias.asname or alias.name): (source, alias.name) for alias in names}
    return definitions, origins


def literal_codes(check, definitions, origins):
    """Yield the codes in a check, and in the functions and tables that it uses."""
    used = [(check.__module__, check.__name__)]
    for module, name in used:
        for node in ast.walk(definitions[module, name]):
            match node:
                case ast.Name(id=other):
                    key = origins.get((module, other), (module, other))
                    if key in definitions and key not in used:
                        used.append(key)
                case (
                    ast.Call(func=ast.Attribute(value=ast.Name(id="Finding")), args=[code, *_])
                    | ast.Call(func=ast.Name(id="Finding"), args=[_, code, *_])
                    | ast.Tuple(elts=[ast.Attribute(value=ast.Name(id="Level")), code, *_])
                ):
                    choices = (code.body, code.orelse) if isinstance(code, ast.IfExp) else (code,)
                    yield from (choice.value for choice in choices if isinstance(choice, ast.Constant))


def codes_in_source():
    names = read_names()
    codes = {f"{name} {code}" for name, check in CHECKS.items() for code in literal_codes(check, *names)}
    return codes | {f"steering {reason}" for reason in LASTING}


def test_codes_are_stable_and_well_formed():
    codes = codes_in_source()
    assert not CODES - codes, "codes are stable: do not remove or rename them"
    assert not codes - CODES, "add new codes to tests/cases/doctor_codes.txt"
    assert not [line for line in codes if not re.fullmatch(r"\S+ [a-z0-9]+(-[a-z0-9]+)*", line)]
