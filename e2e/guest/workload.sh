#!/usr/bin/env bash
# Makes the image localhost/NAME:e2e in the end-to-end tests' cache, and prints the path of its archive. It has a shell,
# and a program from Debian with its libraries.
#
#   workload.sh dpdk PACKAGES      dpdk-testpmd with the driver of QEMU's NIC. Other drivers are left out: testpmd loads
#                                  all that it finds, which is slow without KVM
#   workload.sh valkey PACKAGES    valkey-server
#
# PACKAGES is the folder of packages.sh.
set -euo pipefail
name=$1
packages=$2
cache=${NUMAPLACE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/numaplace}/e2e

archive=$cache/guest-$name-$({ cat "$0"; echo "$packages"; } | sha256sum | cut -c1-12).tar
if [ -f "$archive" ]; then
    echo "$archive"
    exit
fi

echo "guest: making guest-$name" >&2
scratch=$(mktemp -d /tmp/np-$name.XXXXXX)
trap 'rm -rf "$scratch"' EXIT
root=$scratch/root
mkdir -p "$root"/{bin,lib64,var/run}
cp "$packages/root/bin/busybox" "$root/bin"
for applet in sh seq tr; do ln -s busybox "$root/bin/$applet"; done

cd "$packages/$name"
libraries=lib/x86_64-linux-gnu
loader=$libraries/ld-linux-x86-64.so.2
cp "$loader" "$root/lib64"
case $name in
dpdk) files=(usr/bin/dpdk-testpmd usr/"$libraries"/dpdk/pmds-*/librte_{net_e1000,mempool_ring}.so.*.*) ;;
valkey) files=(usr/bin/valkey-server) ;;
esac
for file in "${files[@]}"; do
    needed=$("$loader" --library-path "$libraries:usr/$libraries" --list "$file" | awk '$2 == "=>" {print $3}')
    # shellcheck disable=SC2086
    cp --parents --dereference "$file" $needed "$root"
done

buildah=(buildah --root "$scratch/storage" --runroot "$scratch/runroot" --storage-driver vfs)
container=$("${buildah[@]}" from scratch)
"${buildah[@]}" add --quiet "$container" "$root" / >/dev/null
"${buildah[@]}" commit --quiet "$container" "docker-archive:$scratch/image.tar:localhost/$name:e2e" >/dev/null
mv "$scratch/image.tar" "$archive.part"
mv "$archive.part" "$archive"
echo "$archive"
