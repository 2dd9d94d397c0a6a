# One row per way to get the file wrong: its text, and every problem that has to be reported, in any order.
# FILE stands for the file's name.
- id: unknown key at the top
  text: |
    strategie: none
  problems:
    - 'FILE:1: unknown key "strategie": expected one of strategy, weights, preferClosestNUMANodes, followCPUs, closeness, variables, maxAllowableNUMANodes, deadline, rescanInterval, pollInterval, resources, relay, placement, nri, steering, gate, cluster, kubelet, host, http (did you mean "strategy"?)'
- id: unknown key deep in a list
  text: |
    resources:
      - name: nvidia.com/gpu
        gpu: {vendor: nvidia}
      - name: intel.com/vf
        sriov:
          pfName: [ens1f0]
  problems:
    - 'FILE:6: resources[1].sriov: unknown key "pfName": expected one of pfNames, rootDevices, vendors, devices, drivers, pciAddresses, acpiIndexes, linkTypes, rdma, vhostNet, wholeCards (did you mean "pfNames"?)'
- id: wrong case of a key
  text: |
    kubelet: {configfile: /c}
  problems:
    - 'FILE:1: kubelet: unknown key "configfile": expected one of devicePluginDirectory, podResourcesSocket, podsSocket, configFile, verifyCertificate, liveList (did you mean "configFile"?)'
- id: the gate without a live List
  text: |
    kubelet: {liveList: false}
    gate: {serviceAccount: gate}
  problems:
    - 'FILE:1: kubelet.liveList: must be true with the gate, which calls PodResources during admissions. Kubelets before 1.30 cannot use the gate'
- id: all problems in one run
  text: |
    strategy: most
    deadline: 200
    http: {address: nine}
  problems:
    - 'FILE:1: strategy: invalid value "most": must be one of none, most-allocated, least-allocated, pack, spread (empty is none)'
    - 'FILE:2: deadline: invalid value "200": must be a number with one of the units ms, s, m, h, from 10ms to 10s'
    - 'FILE:3: http.address: invalid value "nine": must be host:port, :port for all addresses, or off'
- id: key given twice
  text: |
    http: {address: ":1"}
    kubelet:
      configFile: /a
      configFile: /b
  problems:
    - 'FILE:4: kubelet.configFile: duplicate key, first at FILE:3'
- id: a duration in days
  text: |
    pollInterval: 1d
  problems:
    - 'FILE:1: pollInterval: invalid value "1d": must be a number with one of the units ms, s, m, h, from 500ms to 10m'
- id: a duration out of bounds
  text: |
    deadline: 1ms
  problems:
    - 'FILE:1: deadline: invalid value "1ms": must be a number with one of the units ms, s, m, h, from 10ms to 10s'
- id: too few NUMA nodes
  text: |
    maxAllowableNUMANodes: 7
  problems:
    - 'FILE:1: maxAllowableNUMANodes: invalid value "7": must be a whole number from 8 to 64'
- id: a fraction of NUMA nodes
  text: |
    maxAllowableNUMANodes: 8.5
  problems:
    - 'FILE:1: maxAllowableNUMANodes: invalid value "8.5": must be a whole number from 8 to 64'
- id: text for a truth value
  text: |
    preferClosestNUMANodes: maybe
  problems:
    - 'FILE:1: preferClosestNUMANodes: invalid value "maybe": must be true or false'
- id: a list for one value
  text: |
    strategy: [none]
  problems:
    - 'FILE:1: strategy: expected one of none, most-allocated, least-allocated, pack, spread (empty is none), got a list'
- id: one value for a list
  text: |
    resources:
      - name: intel.com/vf
        sriov: {pfNames: ens1f0}
  problems:
    - "FILE:3: resources[0].sriov.pfNames: expected a list, each item a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9, got one value"
- id: a mapping for the list of resources
  text: |
    resources: {name: nvidia.com/gpu}
  problems:
    - 'FILE:1: resources: expected a list of mappings, got a mapping'
- id: one value for a section
  text: |
    kubelet: here
  problems:
    - 'FILE:1: kubelet: expected a mapping of devicePluginDirectory, podResourcesSocket, podsSocket, configFile, verifyCertificate, liveList, got one value'
- id: a resource without a name
  text: |
    resources:
      - gpu: {vendor: nvidia}
  problems:
    - 'FILE:2: resources[0]: "name" is missing: expected a name of the form domain/name, such as intel.com/sriov_vf, outside kubernetes.io'
- id: a resource of Kubernetes
  text: |
    resources:
      - {name: kubernetes.io/gpu, gpu: {vendor: nvidia}}
      - {name: sub.kubernetes.io/gpu, gpu: {vendor: amd}}
      - {name: gpu, gpu: {vendor: intel}}
  problems:
    - 'FILE:2: resources[0].name: invalid value "kubernetes.io/gpu": must be a name of the form domain/name, such as intel.com/sriov_vf, outside kubernetes.io'
    - 'FILE:3: resources[1].name: invalid value "sub.kubernetes.io/gpu": must be a name of the form domain/name, such as intel.com/sriov_vf, outside kubernetes.io'
    - 'FILE:4: resources[2].name: invalid value "gpu": must be a name of the form domain/name, such as intel.com/sriov_vf, outside kubernetes.io'
- id: a resource named twice, beside another problem
  text: |
    resources:
      - {name: nvidia.com/gpu, gpu: {vendor: nvidia}}
      - {name: nvidia.com/gpu, gpu: {vendor: nvidea}}
  problems:
    - 'FILE:3: resources[1].gpu.vendor: invalid value "nvidea": must be one of nvidia, amd, intel (did you mean "nvidia"?)'
    - 'FILE:3: resources[1].name: duplicate name "nvidia.com/gpu", first at FILE:2. To give one resource several sets of selectors, use a list: sriov: [{...}, {...}]'
- id: no source, two sources
  text: |
    resources:
      - name: nvidia.com/gpu
      - {name: amd.com/gpu, gpu: {vendor: amd}, sriov: {}}
  problems:
    - 'FILE:2: resources[0]: exactly one of sriov, gpu, declared, relay must be set: it has none'
    - 'FILE:3: resources[1]: exactly one of sriov, gpu, declared, relay must be set: it has sriov and gpu'
- id: the same devices under two names
  text: |
    resources:
      - {name: nvidia.com/gpu, gpu: {vendor: nvidia}}
      - {name: example.com/gpu, gpu: {vendor: nvidia}}
  problems:
    - 'FILE:3: resources[1].gpu: selects the same devices as resources[0] at FILE:2: a device belongs to one resource'
- id: a gpu without its vendor
  text: |
    resources:
      - {name: nvidia.com/gpu, gpu: {}}
  problems:
    - 'FILE:2: resources[0].gpu: "vendor" is missing: expected nvidia, amd, intel'
- id: a source of NUMA nodes that there is not
  text: |
    resources:
      - {name: amd.com/gpu, relay: {numaFrom: pciaddress, directory: /x}}
  problems:
    - 'FILE:2: resources[0].relay.numaFrom: invalid value "pciaddress": must be one of pciAddress, gpuUuid, parentId, file (did you mean "pciAddress"?)'
    - 'FILE:2: resources[0].relay: unknown key "directory": expected one of chooser, socket, numaFrom, numaFile'
- id: a file of NUMA nodes that is not named, or not asked for
  text: |
    resources:
      - name: amd.com/gpu
        relay:
          numaFrom: file
      - name: intel.com/gpu
        relay:
          numaFrom: parentId
          numaFile: /etc/passwd
      - name: nvidia.com/gpu
        relay: {numaFile: /etc/passwd}
  problems:
    - 'FILE:4: resources[0].relay: "numaFile" is missing: required with numaFrom: file'
    - 'FILE:8: resources[1].relay.numaFile: is only allowed with numaFrom: file'
    - 'FILE:10: resources[2].relay.numaFile: is only allowed with numaFrom: file'
- id: a file of NUMA nodes that is not there
  text: |
    resources:
      - {name: amd.com/gpu, relay: {numaFrom: file, numaFile: /nowhere/nodes.yaml}}
  problems:
    - 'FILE:2: resources[0].relay.numaFile: invalid value "/nowhere/nodes.yaml": must be a readable file: No such file or directory'
- id: what may register is no list
  text: |
    relay: {accept: nvidia.com/*}
  problems:
    - 'FILE:1: relay.accept: expected a list, each item a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name, got one value'
- id: patterns that no resource's name could have
  text: |
    relay:
      accept: ["nvidia.com", "**", "*/*/*", "kubernetes.io/*", "*.kubernetes.io/gpu", "requests.a.com/*", "NVIDIA.com/*", "nvidia.com/[gm]pu", "nvidia.com/", "/gpu", "-a/*", ""]
  problems:
    - 'FILE:2: relay.accept[0]: invalid value "nvidia.com": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[1]: invalid value "**": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[2]: invalid value "*/*/*": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[3]: invalid value "kubernetes.io/*": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[4]: invalid value "*.kubernetes.io/gpu": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[5]: invalid value "requests.a.com/*": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[6]: invalid value "NVIDIA.com/*": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[7]: invalid value "nvidia.com/[gm]pu": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[8]: invalid value "nvidia.com/": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[9]: invalid value "/gpu": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[10]: invalid value "-a/*": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
    - 'FILE:2: relay.accept[11]: invalid value "": must be a pattern of the form domain/name, such as nvidia.com/* or */gpu, where * stands for any characters and ? for one, or * alone for every name'
- id: a relay directory that is the kubelet's
  text: |
    relay:
      directory: /var/lib/kubelet/device-plugins/
  problems:
    - 'FILE:2: relay.directory: /var/lib/kubelet/device-plugins is kubelet.devicePluginDirectory, where numaplace registers with the kubelet: vendor plugins need a separate directory'
- id: a relay directory beside the kubelet's
  text: |
    relay: {directory: /var/lib/kubelet/numaplace}
  problems:
    - 'FILE:1: relay.directory: /var/lib/kubelet/numaplace is in /var/lib/kubelet: the parent directory must belong to numaplace alone, because it holds relay.json and plugins_registry; it must not be / or the parent of kubelet.devicePluginDirectory'
- id: a relay directory without a folder of its own
  text: |
    relay: {directory: /relay}
  problems:
    - 'FILE:1: relay.directory: /relay is in /: the parent directory must belong to numaplace alone, because it holds relay.json and plugins_registry; it must not be / or the parent of kubelet.devicePluginDirectory'
- id: a relay directory too long for a socket's path
  text: |
    relay: {directory: /xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx}
  problems:
    - 'FILE:1: relay.directory: invalid value "/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx...": must be an absolute path of at most 80 bytes'
- id: selectors that cannot be read
  text: |
    resources:
      - name: intel.com/vf
        sriov:
          pfNames: ["ens1f0#3-1", "ens1f0#", "a b", "sixteen-letters0", "ens1f0#0-65536", "", "ens1f0#0-", "ens1f0#0,,1", "ens1f0#-1", "ens1f0#1#2"]
          vendors: ["0x8086", "154", "154g"]
          drivers: [i avf]
          pciAddresses: ["18:02.0", "0000:3b:02.8", "0000:3b:20.0"]
          linkTypes: [ethernet]
  problems:
    - "FILE:4: resources[0].sriov.pfNames[0]: invalid value \"ens1f0#3-1\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[1]: invalid value \"ens1f0#\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[2]: invalid value \"a b\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[3]: invalid value \"sixteen-letters0\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[4]: invalid value \"ens1f0#0-65536\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[5]: invalid value \"\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[6]: invalid value \"ens1f0#0-\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[7]: invalid value \"ens1f0#0,,1\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[8]: invalid value \"ens1f0#-1\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - "FILE:4: resources[0].sriov.pfNames[9]: invalid value \"ens1f0#1#2\": must be a PF's interface name, optionally with VF indexes, such as ens1f0#0,2-7,9"
    - 'FILE:5: resources[0].sriov.vendors[0]: invalid value "0x8086": must be four hexadecimal digits, such as 8086'
    - 'FILE:5: resources[0].sriov.vendors[1]: invalid value "154": must be four hexadecimal digits, such as 8086'
    - 'FILE:5: resources[0].sriov.vendors[2]: invalid value "154g": must be four hexadecimal digits, such as 8086'
    - 'FILE:6: resources[0].sriov.drivers[0]: invalid value "i avf": must be a driver''s name, such as vfio-pci'
    - 'FILE:7: resources[0].sriov.pciAddresses[0]: invalid value "18:02.0": must be a PCI address such as 0000:18:02.0'
    - 'FILE:7: resources[0].sriov.pciAddresses[1]: invalid value "0000:3b:02.8": must be a PCI address such as 0000:18:02.0'
    - 'FILE:7: resources[0].sriov.pciAddresses[2]: invalid value "0000:3b:20.0": must be a PCI address such as 0000:18:02.0'
    - 'FILE:8: resources[0].sriov.linkTypes[0]: invalid value "ethernet": must be one of ether, infiniband (did you mean "ether"?)'
- id: a file of devices that is not there
  text: |
    resources:
      - {name: example.com/widget, declared: {file: /nowhere/widget.yaml}}
  problems:
    - 'FILE:2: resources[0].declared.file: invalid value "/nowhere/widget.yaml": must be a readable file: No such file or directory'
- id: a relative path
  text: |
    host: {sysfs: sys}
  problems:
    - 'FILE:1: host.sysfs: invalid value "sys": must be an absolute path'
- id: a port that does not exist
  text: |
    http: {address: ":70000"}
  problems:
    - 'FILE:1: http.address: invalid value ":70000": must be host:port, :port for all addresses, or off'
- id: requests and headroom
  text: |
    steering:
      mode: always
      headroom: {memory: 1.5Gi}
  problems:
    - 'FILE:2: steering.mode: invalid value "always": must be one of off, auto'
    - 'FILE:3: steering.headroom.memory: invalid value "1.5Gi": must be a whole number, optionally with a Kubernetes suffix, such as 8 or 32Gi'
- id: not YAML
  text: |
    kubelet: {configFile: /c
    http: x
  problems:
    - 'FILE:2:5: is not YAML: while parsing a flow mapping; expected '','' or ''}'', but got '':'''
- id: two documents
  text: |
    strategy: none
    ---
    strategy: none
  problems:
    - 'FILE:3: a second document begins here, after ---: expected only one'
- id: a list at the top
  text: |
    - strategy
  problems:
    - 'FILE:1: the file must be a mapping of keys, it is a list'
- id: an alias of itself
  text: |
    host: &a
      sysfs: *a
  problems:
    - 'FILE:1: host.sysfs: an alias that refers to itself'
- id: a tag
  text: |
    strategy: !!python/name:os.system none
  problems:
    - 'FILE:1: strategy: unsupported tag tag:yaml.org,2002:python/name:os.system'
- id: a key that is no text
  text: |
    ? [a, b]
    : none
  problems:
    - 'FILE:1: the file: a key must be a string'
- id: a configuration of the SR-IOV device plugin
  text: '{"resourceList": []}'
  problems:
    - 'FILE: is a configuration of the SR-IOV network device plugin: convert it with `numaplace config convert`'
- id: a ConfigMap
  text: "{apiVersion: v1, kind: ConfigMap, data: {}}"
  problems:
    - 'FILE: is a ConfigMap: the configuration is the text under one of its data keys. If that is for the SR-IOV network device plugin, convert it with `numaplace config convert`'
- id: the kubelet's configuration
  text: "{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration}"
  problems:
    - "FILE: is the kubelet's configuration: set kubelet.configFile to its path"
- id: another Kubernetes object
  text: "{apiVersion: v1, kind: Pod}"
  problems:
    - "FILE: is a Kubernetes object of kind Pod, not numaplace's configuration"
- id: a configuration of the NVIDIA device plugin
  text: "{version: v1, flags: {migStrategy: none}}"
  problems:
    - "FILE: is a configuration of the NVIDIA device plugin: it stays with that plugin, which can register with numaplace (relay)"
- id: values of the chart
  text: "{image: {tag: x}, config: {strategy: none}}"
  problems:
    - "FILE: is a values file of numaplace's Helm chart: the daemon's configuration is under its key `config`"
- id: a scenario
  text: "{node: {}, steps: []}"
  problems:
    - "FILE: is a scenario: `numaplace simulate` runs it"
- id: declared devices
  text: "devices: [{id: a}]"
  problems:
    - "FILE: is a list of declared devices: set resources[].declared.file to its path"
- id: pairs that are none
  text: |
    closeness:
    - [nvidia.com/gpu, nvidia.com/gpu]
    - [nvidia.com/gpu]
    - {resources: [nvidia.com/gpu, rdma], needed: true}
    - [a.com/gpu, a.com/vf]
    - {resources: [a.com/vf, a.com/gpu]}
    - 7
  problems:
    - 'FILE:2: closeness[0]: must be two different resources such as [nvidia.com/gpu, nvidia.com/rdma_vf], or {resources: [...], required: true}'
    - 'FILE:3: closeness[1]: must be two different resources such as [nvidia.com/gpu, nvidia.com/rdma_vf], or {resources: [...], required: true}'
    - 'FILE:4: closeness[2]: unknown key "needed": expected one of resources, required'
    - 'FILE:6: closeness[4]: duplicate pair, first at closeness[3]'
    - 'FILE:7: closeness[5]: expected two different resources such as [nvidia.com/gpu, nvidia.com/rdma_vf], or {resources: [...], required: true}, got one value'
- id: closeness that is no list
  text: |
    closeness: near
  problems:
    - 'FILE:1: closeness: invalid value "near": must be auto, off, or a list of pairs, each two different resources such as [nvidia.com/gpu, nvidia.com/rdma_vf], or {resources: [...], required: true}'
- id: nri
  text: |
    nri:
      mode: on
      reservedCPUs: 3-1
      sharedMin: 65
      policyOptions: {full-pcpus: true}
  problems:
    - 'FILE:2: nri.mode: invalid value "on": must be one of off, follow, exclusive'
    - 'FILE:3: nri.reservedCPUs: invalid value "3-1": must be CPUs such as "0-1,8", or empty'
    - 'FILE:4: nri.sharedMin: invalid value "65": must be a whole number from 0 to 64'
    - "FILE:5: nri.policyOptions: unknown CPU Manager policy option 'full-pcpus' (known: align-by-socket, distribute-cpus-across-cores, distribute-cpus-across-numa, full-pcpus-only, prefer-align-cpus-by-uncorecache, strict-cpu-reservation)"
- id: an nri option with a list as its value
  text: |
    nri: {policyOptions: {full-pcpus-only: [true]}}
  problems:
    - "FILE:1: nri.policyOptions.full-pcpus-only: expected true or false, got a list"
- id: nri options that exclude each other
  text: |
    nri: {policyOptions: {full-pcpus-only: true, distribute-cpus-across-cores: true}}
  problems:
    - "FILE:1: nri.policyOptions: CPU Manager policy options 'full-pcpus-only' and 'distribute-cpus-across-cores' are mutually exclusive: disable one"
