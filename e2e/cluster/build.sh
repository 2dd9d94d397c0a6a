#!/usr/bin/env bash
# Builds what the cluster consists of from its Go modules, and prints one line for each: <name>=<path>. Builds are
# kept in the end-to-end tests' cache, outside the repository, until the pinned modules or the Go version change.
#
#   build.sh [name ...]     all of these without names:
#
#   kubelet       the file (../kubelet/get.sh), or NUMAPLACE_KUBELET
#   older_kubelet the file, of Kubernetes 1.34 from conda-forge
#   pause         the file, the process of a pod's sandbox
#   webhook       the file, an admission webhook that allows at once
#   controlplane  a folder: kube-apiserver, kube-controller-manager, kube-scheduler, kubectl
#   etcd          the file
#   containerd    a folder: containerd, containerd-shim-runc-v2, ctr
#   servers_30, servers_34  folders like controlplane, of Kubernetes 1.30 and 1.34 from conda-forge; only if named
#   multus        a folder: the CNI plugins multus and host-device; only if named
#   crio          the file
#   pinns         the file, a small program in C that CRI-O runs
#   kind          the file
#   helm          the file (the one that `make chart` builds)
#   scheduler     the file, a scheduler with the plugin NodeResourceTopologyMatch
set -euo pipefail
cd "$(dirname "$0")"
wanted=" ${*:-kubelet older_kubelet pause webhook controlplane etcd containerd crio pinns kind helm scheduler} "

kubernetes_version=$(sed -n 's/^require k8s.io\/kubernetes //p' controlplane/go.mod)
export GOTOOLCHAIN=${GOTOOLCHAIN:-auto} # Debian's Go would not fetch a newer one by itself
cache=${NUMAPLACE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/numaplace}/e2e

command -v go >/dev/null || {
    echo "cluster: Go 1.27 or newer is missing (Debian package: golang-go, or https://go.dev/dl)" >&2
    exit 2
}

# Name, version, folder of the module, linker flags, packages. Some make a file, others a folder. `tags`: build tags.
tags=
build() {
    local name=$1 version=$2 folder=$3 flags=$4 key target started=$SECONDS
    shift 4
    [[ $wanted == *" $name "* ]] || return 0
    go_version=$(cd "$folder" && go env GOVERSION)
    key=$({ cat "$folder"/go.mod "$folder"/go.sum "$folder"/*.go; echo "$go_version $flags${tags:+ $tags}"; } | sha256sum | cut -c1-12)
    target=$cache/$name-$version-$key
    if [ ! -e "$target" ]; then
        echo "cluster: building $name $version; this takes minutes, once" >&2
        mkdir -p "$cache"
        rm -rf "$target.part"
        case $name in pause | webhook | etcd | crio | kind | scheduler) ;; *) mkdir "$target.part" ;; esac
        env -C "$folder" CGO_ENABLED=0 GOFLAGS=-mod=readonly \
            nice go build -trimpath -tags "$tags" -ldflags "$flags" -o "$target.part" "$@" >&2
        mv "$target.part" "$target"
        echo "cluster: $name: built in $((SECONDS - started)) s" >&2
    fi
    echo "$name=$target"
}

# Without a version, clients cannot tell what the API server serves.
version_flags() {
    local version=$1 stamp="-X k8s.io/component-base/version" minor
    minor=${version#v1.}
    echo "-s -w $stamp.gitVersion=$version $stamp.gitMajor=1 $stamp.gitMinor=${minor%.*}"
}
kubernetes_flags=$(version_flags "$kubernetes_version")

if [[ $wanted == *" kubelet "* ]]; then
    kubelet=${NUMAPLACE_KUBELET:-$(../kubelet/get.sh)}
    echo "kubelet=$kubelet"
fi
if [[ $wanted == *" older_kubelet "* ]]; then
    kubelet=$(../kubelet/get.sh 1.34)
    echo "older_kubelet=$kubelet"
fi
for version in 1.30.3 1.34.3; do
    name=servers_$(cut -d. -f2 <<<"$version") prefix=$cache/kubernetes-server-v$version
    [[ $wanted == *" $name "* ]] || continue
    [ -x "$prefix/bin/kube-apiserver" ] || micromamba create --quiet --yes --prefix "$prefix" --override-channels \
        --channel conda-forge "kubernetes-server==$version" >&2
    echo "$name=$prefix/bin"
done
build pause v1 pause "-s -w" .
build webhook v1 webhook "-s -w" .
build etcd v3.7.5 etcd "-s -w" go.etcd.io/etcd/server/v3
containerd_module=github.com/containerd/containerd/v2
build containerd v2.4.4 containerd "-s -w -X $containerd_module/version.Version=v2.4.4" \
    $containerd_module/cmd/containerd $containerd_module/cmd/containerd-shim-runc-v2 $containerd_module/cmd/ctr
build controlplane "$kubernetes_version" controlplane "$kubernetes_flags" \
    k8s.io/kubernetes/cmd/kube-apiserver k8s.io/kubernetes/cmd/kube-controller-manager k8s.io/kubernetes/cmd/kube-scheduler \
    k8s.io/kubernetes/cmd/kubectl
# Debian's host-device 1.1.1 reports no interface for a VF of vfio-pci, so a pod's network-status would lack the VF.
build multus v4.3.0 multus "-s -w" gopkg.in/k8snetworkplumbingwg/multus-cni.v4/cmd/multus \
    github.com/containernetworking/plugins/plugins/main/host-device
# Without the parts that need libraries in C.
crio_version=v1.34.0
tags=containers_image_openpgp,containers_image_ostree_stub,exclude_graphdriver_btrfs,btrfs_noversion
build crio "$crio_version" crio "-s -w" github.com/cri-o/cri-o/cmd/crio
tags=
if [[ $wanted == *" pinns "* ]]; then
    pinns=$cache/pinns-$crio_version
    if [ ! -e "$pinns" ]; then
        sources=$(cd crio && go mod download github.com/cri-o/cri-o && go list -m -f '{{.Dir}}' github.com/cri-o/cri-o)/pinns/src
        ${CC:-cc} -std=c99 -Os -s -static -o "$pinns.part" "$sources"/*.c
        mv "$pinns.part" "$pinns"
    fi
    echo "pinns=$pinns"
fi
build scheduler v0.34.7 scheduler "$(version_flags v1.34.7)" sigs.k8s.io/scheduler-plugins/cmd/scheduler
build kind v0.33.0 ../kind/module "-s -w" sigs.k8s.io/kind
if [[ $wanted == *" helm "* ]]; then echo "helm=$(../../tests/chart/helm.sh)"; fi
