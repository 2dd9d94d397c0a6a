# State files, and whether a kubelet starts with them: two NUMA nodes of 8 CPUs (siblings 0-1, 2-3, ...) and 8 GiB.
# `problem` is a part of the reason, or null. `make e2e` compares each verdict with the kubelet's own code.
- id: talos 7504, the policy was changed
  config: &static {cpuManagerPolicy: static, reservedSystemCPUs: "0"}
  cpu: '{"policyName":"none","defaultCpuSet":"","checksum":1353318690}'
  problem: written under policy "none", and the policy is "static" now
- id: back to none
  config: {}
  cpu: &used '{"policyName":"static","defaultCpuSet":"0-1,4-15","entries":{"uid":{"main":"2-3"}}}'
  problem: written under policy "static"
- {id: unchanged, config: *static, cpu: *used, problem: null}
- {id: other reserved CPUs that are free, config: {<<: *static, reservedSystemCPUs: "4-5"}, cpu: *used, problem: null}
- id: a reserved CPU is held
  config: {<<: *static, reservedSystemCPUs: "0-2"}
  cpu: *used
  problem: reserved CPUs 2 are not among
- id: a larger reservation reaches a held CPU
  config: {cpuManagerPolicy: static, kubeReserved: {cpu: 2500m}}
  cpu: *used
  problem: reserved CPUs 2 are not among
- id: strict reservation was switched on
  config: {<<: *static, cpuManagerPolicyOptions: {strict-cpu-reservation: "true"}}
  cpu: *used
  problem: it shares CPUs 0
- id: strict reservation stays
  config: {<<: *static, cpuManagerPolicyOptions: {strict-cpu-reservation: "true"}}
  cpu: &strict '{"policyName":"static","defaultCpuSet":"1-15"}'
  problem: null
- {id: strict reservation was switched off, config: *static, cpu: *strict, problem: reserved CPUs 0 are not among}
- id: SMT was switched off
  config: *static
  cpu: '{"policyName":"static","defaultCpuSet":"0-31"}'
  problem: it has CPUs 0-31, but 0-15 are available now
- id: a CPU twice
  config: *static
  cpu: '{"policyName":"static","defaultCpuSet":"0-15","entries":{"uid":{"main":"2"}}}'
  problem: CPUs 2 both as shared and as exclusive
- {id: not initialised, config: *static, cpu: '{"policyName":"static","defaultCpuSet":""}', problem: null}
- id: no shared CPUs
  config: *static
  cpu: '{"policyName":"static","defaultCpuSet":"","entries":{"uid":{"main":"2"}}}'
  problem: no shared ones
- {id: empty after a power cut, config: {}, cpu: "", problem: it is empty}
- {id: cut short, config: {}, cpu: '{"policyName":"no', problem: it is corrupt}
- {id: no CPU list, config: {}, cpu: '{"policyName":"none","defaultCpuSet":"x"}', problem: not a list of CPUs}
- id: from 1.37 only data counts
  config: {}
  cpu: '{"policyName":"static","data":"{\"policyName\":\"none\",\"defaultCpuSet\":\"\"}","dataChecksum":3028111495}'
  problem: null
- id: data was edited
  config: *static
  cpu: '{"policyName":"static","data":"{\"policyName\":\"static\",\"defaultCpuSet\":\"\"}","dataChecksum":3028111495}'
  problem: dataChecksum does not match
- id: the memory policy was changed
  config: &pinned {memoryManagerPolicy: Static, reservedMemory: [{numaNode: 0, limits: {memory: 100Mi}}]}
  memory: '{"policyName":"None","machineState":{}}'
  problem: written under policy "None"
- {id: no memory policy, config: {}, memory: '{"policyName":"None","machineState":{}}', problem: null}
- id: memory unchanged
  config: *pinned
  memory: &memory >-
    {"policyName":"Static","machineState":{"0":{"numberOfAssignments":0,"cells":[0],"memoryMap":{
    "hugepages-1Gi":{},"hugepages-2Mi":{},"memory":
    {"total":8589934592,"systemReserved":104857600,"allocatable":8485076992,"reserved":0,"free":8485076992}}},
    "1":{"numberOfAssignments":1,"cells":[1],"memoryMap":{"hugepages-1Gi":{},"hugepages-2Mi":{},"memory":
    {"total":8589934592,"systemReserved":0,"allocatable":8589934592,"reserved":1024,"free":8589933568}}}},
    "entries":{"uid":{"main":[{"numaAffinity":[1],"type":"memory","size":1024}]}}}
  problem: null
- id: reservedMemory was moved
  config: {<<: *pinned, reservedMemory: [{numaNode: 1, limits: {memory: 100Mi}}]}
  memory: *memory
  problem: reserved memory of NUMA node 0 is 104857600 bytes in it, but 0 now
- id: kubernetes 131253, totals differ after a reboot
  config: *pinned
  memory: *memory
  edit: ['"total":8589934592,"systemReserved":0', '"total":8589930496,"systemReserved":0']
  problem: total memory of NUMA node 1 is 8589930496 bytes in it, but 8589934592 now
- id: a page size has gone
  config: *pinned
  memory: *memory
  edit: ['[1],"memoryMap":{', '[1],"memoryMap":{"hugepages-16Gi":{},']
  problem: "differ from the machine's: hugepages-16Gi"
- {id: other NUMA nodes, config: *pinned, memory: *memory, edit: ['"1":{', '"2":{'], problem: "it has NUMA nodes 0,2"}
- {id: sums differ, config: *pinned, memory: *memory, edit: ['"size":1024', '"size":2048'], problem: do not add up}
- id: an assignment elsewhere
  config: *pinned
  memory: *memory
  edit: ['"numaAffinity":[1]', '"numaAffinity":[5]']
  problem: does not exist
