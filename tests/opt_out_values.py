"""Values of a pod's label ``numaplace.io/inject-marker``, and whether they opt out. Readers must agree."""

OPT_OUT_VALUES = {
    **dict.fromkeys(("false", "False", "FALSE", "no", "No", "off", "oFF", "0", "disabled", "Disabled"), True),
    **dict.fromkeys(("true", "True", "yes", "on", "1", "", "none", "n", "00", "disable", "false-1"), False),
}
