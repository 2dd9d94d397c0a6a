"""The codes of findings are a stable interface; ``cases/doctor_codes.txt`` lists them by check."""

import ast
import re
from pathlib import Path

from doctor_site import CODES
from numaplace.core.steering.remedies import NO_ACTION
from numaplace.core.steering.remedies import REMEDIES as STEERING_REMEDIES
from numaplace.doctor import checks
from numaplace.doctor.checks.table import CHECKS
from yaml_text import read_yaml

ROOT = Path(__file__).parents[2]
REMEDIES = ROOT / "tests/cases/remedies"
OTHERS = read_yaml((REMEDIES / "others.yaml").read_text())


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


def literal_codes(check, definitions, origins, *, skipped_levels):
    """Yield the codes in a check, and in the functions and tables that it uses."""
    used = [(check.__module__, check.__name__)]
    for module, name in used:
        for node in ast.walk(definitions[module, name]):
            match node:
                case ast.Name(id=other):
                    key = origins.get((module, other), (module, other))
                    if key in definitions and key not in used:
                        used.append(key)
                case ast.Call(func=ast.Attribute(attr=level)) if level in skipped_levels:
                    pass
                case (
                    ast.Call(func=ast.Attribute(value=ast.Name(id="Finding")), args=[code, *_])
                    | ast.Call(func=ast.Name(id="Finding"), args=[_, code, *_])
                    | ast.Tuple(elts=[ast.Attribute(value=ast.Name(id="Level")), code, *_])
                ):
                    choices = (code.body, code.orelse) if isinstance(code, ast.IfExp) else (code,)
                    yield from (choice.value for choice in choices if isinstance(choice, ast.Constant))


def codes_in_source(*, skipped_levels=()):
    names = read_names()
    codes = {
        f"{name} {code}"
        for name, check in CHECKS.items()
        for code in literal_codes(check, *names, skipped_levels=skipped_levels)
    }
    # The other reasons that need an action are reported with their own code.
    with_another_code = {"steering-off", "held-off-after-a-refusal", "nothing-steerable"}
    reasons = {reason for reason, remedy in STEERING_REMEDIES.items() if remedy != NO_ACTION}
    return codes | {f"steering {reason}" for reason in reasons - with_another_code}


def test_the_remedy_of_each_warning_and_problem_is_listed():
    listed = {case["finding"] for case in read_yaml((REMEDIES / "applied.yaml").read_text())["cases"]}
    listed.update(*OTHERS["doctor's tests"].values())
    for by_check in OTHERS["doctor"].values():
        remaining = {f"{check} {code}" for check, codes in by_check.items() for code in codes}
        assert not remaining & listed, "these findings have a test, or two reasons for having none"
        listed |= remaining
    missing = codes_in_source(skipped_levels=("ok", "unknown")) - listed
    assert not missing, f"add {sorted(missing)} to a file in tests/cases/remedies"
    assert listed <= CODES


def test_the_tests_of_the_other_remedies_exist():
    for test in (*OTHERS["commands and Events"].values(), *OTHERS["doctor's tests"]):
        file, _, name = test.partition("::")
        assert (f"def {name}(" if name else "def test_") in (ROOT / file).read_text(), test


def test_codes_are_stable_and_well_formed():
    codes = codes_in_source()
    assert not CODES - codes, "codes are stable: do not remove or rename them"
    assert not codes - CODES, "add new codes to tests/cases/doctor_codes.txt"
    assert not [line for line in codes if not re.fullmatch(r"\S+ [a-z0-9]+(-[a-z0-9]+)*", line)]
