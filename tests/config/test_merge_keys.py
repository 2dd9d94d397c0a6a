"""YAML merge keys, in the reader that all files of users share."""

import pytest
from numaplace.config import load_config
from numaplace.config.yamlfile.document import Items, Section, load_plain, none_ours, parse_document
from numaplace.util.errors import ConfigError

ANCHORS = "a: &a {left: a, both: a}\nb: &b {both: b, right: b}\n"
SELECTORS = """\
resources:
  - name: example.com/a
    sriov: &common
      vendors: [8086]
      pfNames: [ens1]
  - name: example.com/b
    sriov: {<<: *common, pfNames: [ens2]}
"""


def plain(node):
    if isinstance(node, Section):
        return {key: plain(value) for key, value in node.entries.items()}
    return [plain(item) for item in node.items] if isinstance(node, Items) else node.text


def load(tmp_path, text):
    file = tmp_path / "config.yaml"
    file.write_text(text)
    return load_config(file, env={}, flags={}).config


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("c: {<<: *a, left: own}", {"left": "own", "both": "a"}),
        ("c: {<<: [*a, *b]}", {"left": "a", "both": "a", "right": "b"}),
        ("c: {<<: [*b, *a], right: own}", {"left": "a", "both": "b", "right": "own"}),
        ("c: {<<: *a, <<: *b}", {"left": "a", "both": "b", "right": "b"}),
        ("d: &d {<<: *a, both: d}\nc: {<<: [*d, *b]}", {"left": "a", "both": "d", "right": "b"}),
        ("d: &d {<<: *a, both: d}\nc: {<<: [*a, *d]}", {"left": "a", "both": "a"}),
        ("l: &l [*a, *b]\nc: {<<: *l}", {"left": "a", "both": "a", "right": "b"}),
        ("c: {<<: {left: inline}}", {"left": "inline"}),
        ("c: {<<: []}", {}),
        ("c: {'<<': text}", {"<<": "text"}),
        ("d: &d {deep: *a}\nc: {<<: *d, deep: {right: own}}", {"deep": {"right": "own"}}),
        ("<<: {c: top}", "top"),
    ],
)
def test_own_keys_win_then_the_first_mapping_of_a_list(text, expected):
    top, problems = parse_document(ANCHORS + text, source="file")
    assert not problems
    assert plain(top)["c"] == expected
    assert load_plain(ANCHORS + text)["c"] == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("c: {left: own, <<: *a}", "a"),
        ("c: {left: own, <<: [*b, *a]}", "a"),
        ("c: {left: own, <<: *a, left: last}", "last"),
        ("c: {left: own, <<: *b}", "own"),
        ("d: &d {left: d, <<: *a}\nc: {<<: *d}", "a"),
    ],
)
def test_in_a_file_of_another_program_the_later_entry_wins_as_in_kubectl(text, expected):
    top, problems = parse_document(ANCHORS + text, source="file", is_ours=none_ours)
    assert not problems
    assert plain(top)["c"]["left"] == load_plain(ANCHORS + text)["c"]["left"] == expected


def test_a_key_of_ours_wins_over_a_later_merge_key():
    top, _ = parse_document(ANCHORS + "c: {left: own, <<: *a}", source="file")
    assert plain(top)["c"] == {"left": "own", "both": "a"}


def test_resources_share_selectors(tmp_path):
    [selectors] = load(tmp_path, SELECTORS).resources[1].sriov
    assert (selectors.vendors, [entry.name for entry in selectors.pf_names]) == (("8086",), ["ens2"])


def test_a_merged_key_is_reported_at_the_line_where_it_is_written(tmp_path):
    with pytest.raises(ConfigError) as error:
        load(tmp_path, SELECTORS.replace("vendors", "vendor").replace("ens2", "ens2#x"))
    found = {tuple(problem.split("config.yaml:")[1].split(": ")[:2]) for problem in error.value.problems}
    assert found == {
        ("4", "resources[0].sriov"),
        ("4", "resources[1].sriov"),
        ("7", "resources[1].sriov.pfNames[0]"),
    }


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("c:\n  <<: a", ("file:4: c: the merge key", "found one value")),
        ("c:\n  <<:", ("file:4: c: the merge key", "found nothing")),
        ("c:\n  <<: [*a, [*b]]", ("file:4: c: the merge key", "found a list")),
        ("c: &c\n  <<: *c", ("file:3: c: an alias", "itself")),
        ("c:\n  <<: *a\n  x: 1\n  x: 2", ("file:6: c.x: duplicate key", "first at file:5")),
    ],
)
def test_a_bad_merge_is_one_problem(text, expected):
    _, problems = parse_document(ANCHORS + text, source="file")
    [problem] = problems.sentences
    assert problem.startswith(expected[0])
    assert problem.endswith(expected[1])


@pytest.mark.parametrize("read", [load_plain, lambda text: parse_document(text, source="file")])
def test_merges_that_multiply_are_rejected(read):
    levels = "".join(f"l{n}: &l{n} {{<<: [*l{n - 1}, *l{n - 1}], k{n}: x}}\n" for n in range(1, 40))
    with pytest.raises((ConfigError, ValueError), match="aliases included"):
        read("l0: &l0 {k0: x}\n" + levels)


def test_a_bad_merge_in_a_file_of_another_program_names_its_line():
    with pytest.raises(ValueError, match="line 4: the merge key"):
        load_plain(ANCHORS + "c:\n  <<: a")
