#!/usr/bin/env bash
# Draws page.png: the live page of a node in a cluster of three, of which one was killed. An argument names the program `swim`.

set -euo pipefail
cd "$(dirname "$0")/../.."

.ci/need chromium chromium
.ci/need pngquant pngquant
[ $# -gt 0 ] || cargo build -p agent
swim=${1-target/debug/swim}
folder=$(mktemp -d)
export XDG_RUNTIME_DIR=$folder
trap 'kill $(jobs -p); wait; rm -r "$folder"' EXIT

"$swim" keygen "$folder/key"
for number in 1 2 3; do
    "$swim" run --state off --cluster shop --name "db-$number" --bind "127.0.0.$number:7946" --join 127.0.0.1:7946 --key-file "$folder/key" \
        --set role=db --set service/postgres=5432 --http "127.0.0.$number:7980" >/dev/null &
done
for _ in $(seq 100); do [ -S "$folder/swim/db-1.sock" ] || sleep 0.1; done
"$swim" check --rpc db-1 --expect 3 --wait 1m
kill -9 $!
# The trouble is reported a few seconds after the failure.
sleep 15

flags=(--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update
    --disable-sync --hide-scrollbars)
[ "$(id -u)" != 0 ] || flags+=(--no-sandbox) # Chromium does not start as root with one
chromium "${flags[@]}" --user-data-dir="$folder/profile" --virtual-time-budget=2000 --window-size=1000,626 \
    --screenshot="$folder/page.png" http://127.0.0.1:7980/
pngquant --force --strip 64 --output docs/plots/page.png "$folder/page.png"
