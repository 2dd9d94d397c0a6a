#!/usr/bin/env bash
# runc for CPUs and NUMA nodes that this machine does not have. What a container runtime tells it of them is kept from
# the kernel, and noted as the kernel would show it: in cgroups (version 2) of the simulated machine, the folder `host`
# beside this script. `cgroups` has a link to each container's, by its id. While there is a file `honest` beside this
# script, the kernel is told, and refuses them. If there is a file `hold`, the next creation of a container other than a
# sandbox renames it to `held`, and waits until that is gone.
set -euo pipefail
folder=${0%/*}
container=${*: -1}
group=$folder/cgroups/$container

# Notes what the JSON document $2 says of CPUs and memory nodes at $1. What the kernel is told is left in $document, and
# how many numbers that has in $numbers.
note() {
    local cpus mems quota period
    {
        read -r cpus
        read -r mems
        read -r quota
        read -r period
        read -r numbers
        read -r document
    } < <(jq -r "($1 // {} | .cpus // \"\", .mems // \"\", .quota // \"\", .period // 100000),
                 (del($1.cpus, $1.mems) | ([.. | numbers] | length), tojson)" <<<"$2")
    [ -z "$cpus" ] || echo "$cpus" >"$group/cpuset.cpus"
    [ -z "$mems" ] || echo "$mems" >"$group/cpuset.mems"
    [ -z "$quota" ] || echo "${quota/#-1/max} $period" >"$group/cpu.max"
}

honest() { [ -e "$folder/honest" ]; }

words=" $* "
case $words in
*" create "*)
    bundle=${words##* --bundle }
    config=${bundle%% *}/config.json
    # Only a process with CAP_SYS_RESOURCE may lower its OOM score. CRI-O sets limits of huge pages even where no
    # hierarchy of cgroups has them. A pod that mounts the node's /sys gets the one with the simulated cgroups.
    document=$(jq -c --arg sys "$folder/host/sys" 'del(.process.oomScoreAdj, .linux.resources.hugepageLimits)
        | (.mounts[] | select(.source == "/sys").source) = $sys' "$config")
    if ! honest; then
        path=$folder/host/sys/fs/cgroup$(jq -r .linux.cgroupsPath <<<"$document")
        mkdir -p "$folder/cgroups" "$path"
        ln -sfn "$path" "$group"
        note .linux.resources.cpu "$document"
        # No kernel has this file: the CPUs at the start.
        [ ! -e "$group/cpuset.cpus" ] || read -r first <"$group/cpuset.cpus"
        echo "${first:-}" >"$group/cpuset.first"
    fi
    echo "$document" >"$config"
    if [[ -e $folder/hold && $document != *'container-type":"sandbox"'* ]] && mv "$folder"/{hold,held}; then
        while [ -e "$folder/held" ]; do sleep 0.05; done
    fi
    ;;
*" update "*)
    ! honest || exec runc "$@"
    note .cpu "$(cat)"
    # Most updates are of CPUs alone.
    [ "$numbers" != 0 ] || exit 0
    exec runc "$@" <<<"$document"
    ;;
esac
exec runc "$@"
