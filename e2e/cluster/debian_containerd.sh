#!/usr/bin/env bash
# Unpacks Debian's package of an older containerd into the end-to-end tests' cache, and prints the directory that has
# containerd, containerd-shim-runc-v2 and ctr. Nothing is installed on this machine. The programs need glibc 2.34.
#
#   debian_containerd.sh 1.7|2.1
set -euo pipefail

die() { printf 'cluster: %s\n' "$*" >&2; exit 2; }

version=${1:-}
case $version in
1.7) suite=trixie ;;
2.1) suite=forky ;;
*) die "containerd '$version': must be 1.7 or 2.1" ;;
esac
mirror=${NUMAPLACE_DEBIAN_MIRROR:-http://deb.debian.org/debian}
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
cache=${NUMAPLACE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/numaplace}/e2e
target=$cache/containerd-$version-$suite

if [ ! -d "$target" ]; then
    [ -e "$keyring" ] || die "$keyring is missing (package debian-archive-keyring)"
    mkdir -p "$cache"
    scratch=$(mktemp -d "$target.XXXXXX")
    trap 'rm -rf "$scratch"' EXIT
    cd "$scratch"
    mkdir -p lists/partial
    echo "deb [signed-by=$keyring] $mirror $suite main" >sources.list
    : >status
    options=(-qq -o "Dir::Etc::SourceList=$scratch/sources.list" -o "Dir::Etc::SourceParts=$scratch/none"
        -o "Dir::State::Lists=$scratch/lists" -o "Dir::State::status=$scratch/status" -o "Dir::Cache=$scratch"
        -o APT::Sandbox::User=root)
    apt-get "${options[@]}" update >&2
    apt-get "${options[@]}" download containerd >&2
    found=$(dpkg-deb --field containerd_*.deb Version)
    [[ $found == "$version".* ]] || die "Debian $suite has containerd $found, not $version: update $0"
    dpkg -x containerd_*.deb package
    mv -T package/usr/bin "$target"
fi
echo "$target"
