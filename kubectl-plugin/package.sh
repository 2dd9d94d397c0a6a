#!/bin/sh
# Packs the kubectl plugin for krew (https://krew.sigs.k8s.io), and writes the manifest with its checksum (GNU tar):
#   kubectl-plugin/package.sh FOLDER SOURCE
#   kubectl krew install --manifest=FOLDER/numaplace.yaml --archive=FOLDER/kubectl-numaplace.tar.gz
# SOURCE is the URL of the repository on GitHub, whose release will have the archive.
# The same files give the same archive.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
folder=$1
source=$2
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$here/../pyproject.toml")
archive=$folder/kubectl-numaplace.tar.gz
mkdir -p "$folder"
tar --create --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime=@0 \
    --directory "$here" kubectl-numaplace kubectl_complete-numaplace \
    --directory "$here/.." LICENSE | gzip --no-name >"$archive"
cat >"$folder/numaplace.yaml" <<END
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: numaplace
spec:
  version: v$version
  homepage: $source
  shortDescription: Shows and checks device placement on NUMA nodes
  description: |
    Shows each container's devices, CPUs and memory by NUMA node, explains why a
    pod was rejected, estimates what numaplace would gain, and checks nodes.

$("$here/kubectl-numaplace" --help | sed -n '/^Usage/,/^Examples/{/^Usage/d; /^Examples/!p}' | sed '/^$/d; s/^/    /')
  caveats: |
    This plugin needs Python 3.9 or newer as python3, the numaplace DaemonSet,
    and permission to exec in its pods:
    $source/blob/v$version/docs/install.md
  platforms:
    - selector:
        matchExpressions:
          - {key: os, operator: In, values: [linux, darwin]}
      uri: $source/releases/download/v$version/kubectl-numaplace.tar.gz
      sha256: $(sha256sum "$archive" | cut -d' ' -f1)
      bin: kubectl-numaplace
      files:
        - {from: kubectl-numaplace, to: .}
        - {from: kubectl_complete-numaplace, to: .}
        - {from: LICENSE, to: .}
END
echo "$archive"
echo "$folder/numaplace.yaml"
