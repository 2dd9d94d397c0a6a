#!/usr/bin/env bash
# Makes the pictures of docs/metrics.md: a small fleet of real daemons on simulated nodes, scraped by a real
# Prometheus for some minutes (11 if not given), and the dashboard's panels drawn from it. Needs Chromium, and
# either Prometheus on the PATH or Go to build it.
set -euo pipefail
cd "$(dirname "$0")/../../.."
minutes=${1:-11}
python=.venv/bin/python
browser=$(command -v chromium || command -v google-chrome) || {
    echo "pictures: Chromium is missing (Debian package: chromium)" >&2
    exit 2
}
prometheus=$(command -v prometheus || tests/chart/tool.sh prometheus)
port=19090
scratch=$(mktemp -d /tmp/np-pictures.XXXXXX) # short: it holds sockets
running=()
cleanup() {
    for one in "${running[@]}"; do kill "$one" 2>/dev/null || true; done
    wait
    rm -rf --one-file-system "$scratch"
}
trap cleanup EXIT

mkdir "$scratch/fleet" "$scratch/browser"
"$python" -m charts.dashboard.preview.fleet "$scratch/fleet" "$((minutes + 1))" &
fleet=$!
running+=("$fleet")
until [ -s "$scratch/fleet/prometheus.yaml" ]; do
    kill -0 "$fleet"
    sleep 0.5
done
"$prometheus" --config.file="$scratch/fleet/prometheus.yaml" --storage.tsdb.path="$scratch/data" \
    --web.listen-address="127.0.0.1:$port" --log.level=error &
running+=("$!")

# page NAME ARGUMENTS...: writes a page with the arguments of charts/dashboard/preview/__main__.py.
page() {
    "$python" -m charts.dashboard.preview "http://127.0.0.1:$port" "$scratch/$1.html" "$minutes" "${@:2}"
}

# Query in the fleet's last minute, while all daemons still respond.
sleep "$((minutes * 60))"
page fleet rows=Fleet,Capacity,Fragmentation
page decisions rows=Decisions,Steering
page plugins "rows=Vendor plugins,Container runtime"
page daemons "rows=Devices,Kubelet,API server"
page node "rows=Single nodes" node=tm-01
wait "$fleet"

for file in "$scratch"/*.html; do
    height=$(grep -o 'height:[0-9]*px;width' "$file" | head -n 1 | tr -dc 0-9)
    "$browser" --headless --no-sandbox --disable-gpu --hide-scrollbars --user-data-dir="$scratch/browser" \
        --window-size="1608,$((height + 24))" --screenshot="docs/images/dashboard-$(basename "$file" .html).png" \
        "file://$file" 2>"$scratch/log"
done
