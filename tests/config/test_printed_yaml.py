"""Printed strings stay strings for Helm and kubectl. ``make chart`` compares many more with the real helm."""

import pytest
from numaplace.config.yamlfile.document import yaml_text


@pytest.mark.parametrize(
    "text", ["14e4", "1E-3", "8086", "0089", "0o17", "0X1F", "-.5", "1_e3", "y", "N", "off"]
)
def test_a_string_that_looks_like_another_type_is_quoted(text):
    assert yaml_text({text: [text]}) == f"'{text}': ['{text}']\n"
    assert yaml_text({text: text}) == f"'{text}': '{text}'\n"


def test_other_values_are_not_quoted():
    values = ["15b3", "101e", "0-3", "8Gi", "none", 14, 1.5, True]
    assert yaml_text({"values": values}) == "values: [15b3, 101e, 0-3, 8Gi, none, 14, 1.5, true]\n"
