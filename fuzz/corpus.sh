#!/usr/bin/env bash
# The corpus of each fuzz target is one archive, because thousands of small files slow down every checkout.
#
#   fuzz/corpus.sh unpack [TARGET…]   unpacks fuzz/corpus/TARGET.tar.gz to fuzz/corpus/TARGET; all without TARGET
#   fuzz/corpus.sh pack TARGET…       packs that directory into the archive again, for example with new findings
set -euo pipefail
cd "$(dirname "$0")/.."
unpacked=fuzz/corpus

# Keeps other files in the directory, which may be new findings.
unpack() {
    mkdir -p "$unpacked/$1"
    tar -xzf "fuzz/corpus/$1.tar.gz" -C "$unpacked/$1"
    # Earlier recipes name this path. It may still be a directory with findings.
    local earlier=target/fuzz/corpus/$1
    mkdir -p "${earlier%/*}"
    if [ -d "$earlier" ] && [ ! -L "$earlier" ]; then
        cp -R "$earlier/." "$unpacked/$1" && rm -r "$earlier"
    fi
    ln -sfn "$PWD/$unpacked/$1" "$earlier"
}

# The same inputs make the same archive, so `git diff` shows whether something changed.
pack() {
    find "$unpacked/$1" -type f -printf '%P\0' | LC_ALL=C sort -z |
        tar -c -C "$unpacked/$1" --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=644 --null -T - |
        gzip -9n >"$unpacked/$1.new"
    mv "$unpacked/$1.new" "fuzz/corpus/$1.tar.gz"
}

command=${1:-}
targets=("${@:2}")
case $command in
    unpack) [ ${#targets[@]} -gt 0 ] || mapfile -t targets < <(basename -s .tar.gz fuzz/corpus/*.tar.gz) ;;
    pack) [ ${#targets[@]} -gt 0 ] || { echo "fuzz/corpus.sh: name the targets to pack" >&2 && exit 2; } ;;
    *) sed -n '2,5s/^# \{0,1\}//p' "$0" >&2 && exit 2 ;;
esac
for target in "${targets[@]}"; do
    "$command" "$target"
done
