# text: the file; says: one entry per line of the message, each naming line, key, value and what is allowed.
- name: empty
  text: ""
  says: [['"devices" is missing: expected a list of devices']]
- name: not YAML
  text: "devices: [\n"
  says: [[":2:1: is not YAML: ", "expected the node content"]]
- name: a scalar
  text: "devices\n"
  says: [[":1: the file must be a mapping of keys, it is one value"]]
- name: one device instead of a list
  text: "devices: {id: a}\n"
  says: [[":1: devices: expected a list of mappings, got a mapping"]]
- name: unknown top key
  text: "devices: []\ndevice: []\n"
  says: [[':2: unknown key "device": expected one of devices (did you mean "devices"?)']]
- name: unknown device key
  text: "devices:\n- id: a\n  numa: 0\n"
  says: [[':3: devices[0]: unknown key "numa"', "numaNode, numaNodes", "did you mean"]]
- name: key given twice
  text: "devices:\n- id: a\n  id: b\n"
  says: [[":3: devices[0].id: duplicate key, first at ", "widget.yaml:2"]]
- name: no id
  text: "devices:\n- numaNode: 0\n"
  says: [[':2: devices[0]: "id" is missing: expected a device id']]
- name: empty id
  text: "- id: ''\n"
  says: [[':1: devices[0].id: invalid value ""', "1 to 63 characters"]]
- name: id too long
  text: "- id: aaaaaaaaaabbbbbbbbbbccccccccccddddddddddeeeeeeeeeeffffffffffgggg\n"
  says: [[':1: devices[0].id: invalid value "aaaaaaaaaa', "1 to 63 characters"]]
- name: id is a number
  text: "- id: 7\n"
  says: [[":1: devices[0].id: invalid value 7", "1 to 63 characters", "must be quoted"]]
- name: id with a line break
  text: "- id: \"a\\nb\"\n"
  says: [[':1: devices[0].id: invalid value "a\nb"', "printable text"]]
- name: a device named twice
  text: "devices:\n- id: a\n- id: b\n- id: a\n"
  says: [[':4: devices[2].id: duplicate id "a", first at ', "widget.yaml:2: devices[0].id"]]
- name: a device named twice in one line
  text: "[{id: a}, {id: a}]"
  says: [[":1: devices[1].id:", "duplicate id", "widget.yaml:1: devices[0].id"]]
- name: device is no mapping
  text: "devices: [a]\n"
  says: [[":1: devices[0]: expected", "got one value", "a mapping of id, numaNode"]]
- name: NUMA node is text
  text: "devices:\n- id: a\n  numaNode: zero\n"
  says: [[':3: devices[0].numaNode: invalid value "zero"', "0 to 63, or -1"]]
- name: NUMA node is true
  text: "devices:\n- {id: a, numaNode: true}\n"
  says: [['devices[0].numaNode: invalid value "true"', "0 to 63"]]
- name: NUMA node too large
  text: "devices:\n- {id: a, numaNodes: [0, 64]}\n"
  says: [['devices[0].numaNodes[1]: invalid value "64"', "0 to 63"]]
- name: both NUMA keys
  text: "devices:\n- {id: a, numaNode: 0, numaNodes: [0]}\n"
  says: [["devices[0].numaNodes: ", "together with numaNode"]]
- name: health in words
  text: "devices:\n- {id: a, healthy: maybe}\n"
  says: [['devices[0].healthy: invalid value "maybe"', "true or false"]]
- name: environment values are text
  text: "devices:\n- {id: a, env: {N: 1, OFF: off}}\n"
  says: [["devices[0].env.N: invalid value 1", "a string"], ["devices[0].env.OFF: invalid value off", quoted]]
- name: environment is a list
  text: "devices:\n- {id: a, env: [A=1]}\n"
  says: [["devices[0].env: expected a mapping, got a list"]]
- name: relative device node
  text: "devices:\n- {id: a, deviceNodes: [dev/a, {containerPath: /dev/a}, {hostPath: /dev/a, permissions: rx}, 3]}\n"
  says:
    - ['devices[0].deviceNodes[0]: invalid value "dev/a"', "an absolute path"]
    - ['devices[0].deviceNodes[1]: "hostPath" is missing', "an absolute path"]
    - ['devices[0].deviceNodes[2].permissions: invalid value "rx"', "letters of mrw"]
    - ['devices[0].deviceNodes[3]: invalid value "3"', "an absolute path"]
- name: mounts
  text: "devices:\n- {id: a, mounts: [{hostPath: /a, readonly: true}, {hostPath: a, readOnly: 1}]}\n"
  says:
    - ['devices[0].mounts[0]: unknown key "readonly"', 'did you mean "readOnly"']
    - ['devices[0].mounts[1].hostPath: invalid value "a"', "an absolute path"]
    - ['devices[0].mounts[1].readOnly: invalid value "1"', "true or false"]
- name: CDI name
  text: "devices:\n- {id: a, cdiDevices: [gpu0]}\n"
  says: [['devices[0].cdiDevices[0]: invalid value "gpu0"', "example.com/widget=0"]]
- name: list expected
  text: "devices:\n- {id: a, deviceNodes: /dev/a}\n"
  says: [["devices[0].deviceNodes: expected", "got one value", "a list of paths and mappings"]]
- name: refers to itself
  text: "devices: &a [*a]\n"
  says: [[":1: devices[0]: an alias that refers to itself"], [":1: devices[0]: expected", "got nothing"]]
- name: impossible date
  text: "- id: 2026-13-45\n"
  says: [[":1: devices[0].id: invalid value 2026-13-45", quoted]]
- name: a list as key
  text: "? [a]\n: 1\n"
  says: [[":1: the file: a key must be a string"], ['"devices" is missing']]
- name: a tag that does not fit its value
  text: |
    devices:
      - id: a
        healthy: !!bool x
  says: [[":3: devices[0].healthy:", 'invalid value "x"']]
- name: a tag that makes no date
  text: |
    devices:
      - id: !!timestamp x
  says: [[":2: devices[0].id:", "invalid value x"]]
- name: a PCI path beside a PCI address
  text: "- {id: a, pciAddress: 0000:17:00.0, pciPath: [pci0000:15, 0000:17:00.0]}\n"
  says: [[":1: devices[0].pciPath: may not be set together with pciAddress"]]
- name: a kind that forms no pairs
  text: "- {id: a, kind: fpga}\n"
  says: [[':1: devices[0].kind: invalid value "fpga": must be one of gpu, nic']]
