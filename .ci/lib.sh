# shellcheck shell=bash
# The first line of each step reads this file. The step then runs in the root of the repository, and fails with the first
# command that fails. Write one command a line: bash ignores a failure on the left of `&&`.
#
# A step runs alone, so it installs what it needs and cargo does not bring. The step `native` reads this file with bash 3.2.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
mkdir -p target/ci

# A developer's setting. Most builds here are made once, and are a sixth faster without the records for a second time.
export CARGO_INCREMENTAL=0

# --- Builds

# Prints the oldest Rust that the workspace accepts.
rust_version() { sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml; }

# unpack_commit COMMIT FOLDER replaces a folder with the sources of a commit.
unpack_commit() {
    rm -rf "$2"
    mkdir -p "$2"
    # The files get the current time, because cargo takes older ones for those of the previous commit.
    git archive "$1" | tar -xm -C "$2"
}

# optimized COMMAND OPTION… runs cargo on the one optimised build, which has the packages whose tests depend on the depth. With
# other packages, cargo would select other features and build again.
optimized() {
    local packages
    packages=$(cargo tree --workspace --invert depth --depth 1 --prefix none | awk '{ print "--package=" $1 }')
    # shellcheck disable=SC2086 # a list of options
    cargo "$1" --profile search $packages "${@:2}"
}

# Builds a program in target/search as the tests have it. With a test beside it, it has their features.
build_optimized() { optimized build --bin "$1" --test scenarios; }

# simulated_tests NAME runs a test program of swim-talk or applications, with the optimised libraries of the step `sim`.
simulated_tests() { cargo test --profile search -p swim-talk -p applications --features sim/default --test "$1"; }

# build_with_adapter FOLDER SOURCE… builds a program in FOLDER from each file, with adapter-tokio, tokio and tracing-subscriber.
build_with_adapter() {
    local libraries=() library source
    # With these packages, the libraries are those that the tests have built already.
    cargo build -p agent -p shared-features --lib --message-format json-render-diagnostics >"$1/built.json"
    # Each crate has its own folder, with one file for its code and one for its metadata.
    while read -r library; do libraries+=("$library"); done < <(jq -r '.target.name as $name | .filenames[]?
        | "-Ldependency=\(sub("/[^/]*$"; ""))",
          (select($name | IN("adapter_tokio", "tokio", "tracing_subscriber")) | "--extern=\($name)=\(.)")' "$1/built.json")
    for source in "${@:2}"; do
        rustc --edition 2024 "${libraries[@]}" --out-dir "$1" "$source"
    done
}

# Sets TEST_SEED to a seed that no run has had, unless it is set. `thorough` takes it from the inputs of the step except
# tests/applications, so a second attempt with the same code cannot pass by luck.
choose_fresh_seed() {
    local fresh=$((RANDOM << 30 | RANDOM << 15))
    [ -z "${STEP_INPUTS-}" ] || fresh=$((16#${STEP_INPUTS:0:11}))
    export TEST_SEED=${TEST_SEED:-$fresh}
    echo "TEST_SEED=$TEST_SEED"
}

# sweep SIM CLASS FIRST_SEED COUNT
sweep() { "$1" sweep --class "$2" --seeds "$3..$(($3 + $4))" --save target/replays; }

# Prints "CLASS SEED TEXT" for each line of docs/known-issues.md with "Seed N of class `C` prints `TEXT`".
known_issues() { sed -nE 's/.*Seed ([0-9]+) of class .([a-z]+). prints .([^`]+).*/\2 \1 \3/p' docs/known-issues.md; }

# expect_known_issue SIM CLASS SEED TEXT fails unless that seed still prints the text.
expect_known_issue() {
    local output
    output=$("$1" run seed --class "$2" --seed "$3" --events 2>&1) || true
    if ! grep -qF -- "$4" <<<"$output"; then
        echo "error: seed $3 of class $2 no longer prints '$4'; remove its entry from docs/known-issues.md, or name another seed" >&2
        return 1
    fi
    echo "seed $3 of class $2 prints '$4', which is a known issue"
}

# sweep_with_known_issues SIM CLASS FIRST_SEED COUNT is like sweep, but expects each seed of a known issue to show that issue.
sweep_with_known_issues() {
    local next=$3 end=$(($3 + $4)) status=0 class seed text
    while read -r class seed text <&3; do
        if [ "$class" != "$2" ] || [ "$seed" -lt "$next" ] || [ "$seed" -ge "$end" ]; then continue; fi
        [ "$seed" = "$next" ] || sweep "$1" "$2" "$next" $((seed - next)) || status=1
        expect_known_issue "$1" "$2" "$seed" "$text" || status=1
        next=$((seed + 1))
    done 3< <(known_issues | sort -k2,2n)
    [ "$next" = "$end" ] || sweep "$1" "$2" "$next" $((end - next)) || status=1
    return "$status"
}

# The tests that also run on macOS and Windows.
portable_tests() { cargo test -p tests --test adapters --test programs --test windows "$@"; }

# Prints the first command of the README that begins with these words.
readme_command() {
    .ci/readme | awk -v start="$1" 'index($0, start) == 1 && !found++; END { exit !found }' ||
        { echo "the README has no command that begins with '$1'" >&2 && return 1; }
}

# as_in_readme START OPTION… runs that command as it is written, with more options.
as_in_readme() {
    local command
    command=$(readme_command "$1")
    shift
    echo "$command $*"
    bash -c "$command"' "$@"' bash "$@"
}

# --- Tools

# rustup fails while the other lane of the gate runs it.
need_rust_target() { flock "$(command -v rustup)" rustup target add "$1"; }
need_rust_component() { flock "$(command -v rustup)" rustup component add "$1"; }

# need_cargo_tool NAME VERSION [CRATE…] builds cargo-NAME, unless cargo has this command. Only these crates are optimised:
# the manifest of a tool may ask that for all its dependencies, which takes longer than any check.
need_cargo_tool() {
    local name=$1 version=$2 crate profile=(--config 'profile.dev.package."*".opt-level=0')
    shift 2
    for crate; do profile+=(--config "profile.dev.package.$crate.opt-level=2"); done
    cargo "$name" --version >/dev/null 2>&1 ||
        CARGO_PROFILE_DEV_DEBUG=0 cargo install "cargo-$name" --debug --locked --version "$version" "${profile[@]}"
}

# need_conda FOLDER PACKAGE… installs packages of conda-forge below target/ci, and puts their programs first on the path.
need_conda() {
    local folder=$PWD/target/ci/$1
    shift
    [ -d "$folder/bin" ] || micromamba create -q -y -p "$folder" -c conda-forge "$@"
    PATH=$folder/bin:$PATH
}

# need_venv PYTHON FOLDER makes a virtual environment.
need_venv() {
    if [ ! -x "$2/bin/pip" ] && ! "$1" -m venv "$2"; then
        .ci/need - python3-venv
        "$1" -m venv --clear "$2"
    fi
}

need_linters() { need_conda linters actionlint=1.7.12 shellcheck=0.11.0; }

need_deny() {
    if cargo deny --version >/dev/null 2>&1; then
        return
    elif command -v micromamba >/dev/null; then
        need_conda deny cargo-deny=0.19.0
    else
        need_cargo_tool deny 0.19.0
    fi
}

# --- Programs that tests run beside swim

# The program of each release: a copy from beside the repository, or else built from its commit.
need_released() {
    local kept commit folder
    kept=$(dirname "$(git rev-parse --path-format=absolute --git-common-dir)")/../shared/released
    export SWIM_RELEASED=$PWD/target/ci/released
    while read -r commit _ <&3; do
        folder=$SWIM_RELEASED/$commit
        [ ! -x "$folder/swim" ] || continue
        rm -rf "$folder"
        mkdir -p "$folder"
        if [ -f "$kept/$commit/swim.xz" ]; then
            .ci/need xz xz-utils
            xz -dc "$kept/$commit/swim.xz" >"$folder/swim"
            chmod +x "$folder/swim"
        else
            unpack_commit "$commit" "$folder"
            (cd "$folder" && CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked -p agent --target-dir ../target)
            cp "$SWIM_RELEASED/target/debug/swim" "$folder"
        fi
    done 3<.ci/releases
}

need_serf() {
    export SWIM_SERF=$PWD/target/ci/serf-python/bin/python
    .ci/need serf serf
    need_venv python3 target/ci/serf-python
    target/ci/serf-python/bin/pip install -q serfclient==1.2.0
}

need_originals() {
    export SWIM_ORIGINALS=$PWD/target/ci/originals/bin/python
    need_venv python3 target/ci/originals
    target/ci/originals/bin/pip install -q swim-protocol==0.6.3 cbor2==6.2.1
    # Yoton is a folder of Pyzo, which needs none of the rest.
    target/ci/originals/bin/pip install -q --no-deps pyzo==4.22.0
}

need_kernel() {
    need_released
    .ci/need ip iproute2
    .ci/need nft nftables
    .ci/need promtool prometheus
}

# The programs that tests of the workspace start, except those that need_kernel brings.
need_test_tools() {
    .ci/need faketime faketime curl curl wget wget openssl openssl unshare util-linux ip iproute2 pgrep procps
    need_released
    need_serf
    need_originals
}
