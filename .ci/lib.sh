# shellcheck shell=bash
# The first line of each step reads this file. The step then runs in the root of the repository, and fails with the first
# command that fails. Write one command a line: bash ignores a failure on the left of `&&`.
#
# A part runs alone, so it installs what it needs and cargo does not bring. `platforms native` reads this file with bash 3.2.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
mkdir -p target/ci

# A developer's setting. Most builds here are made once, and are a sixth faster without the records for a second time.
export CARGO_INCREMENTAL=0

# run_part PART ARGUMENT… is the last line of each step. It calls the function `part_PART`.
run_part() {
    local part=${1:?name a part, or run the whole step with .ci/run}
    "part_${part//-/_}" "${@:2}"
}

# --- Builds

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

# build_wheel FOLDER writes an unoptimised wheel of the Python package. `package readme` has the optimised build.
build_wheel() (
    # Two lanes share this build.
    flock 9
    need_venv python3 target/ci/wheel
    rm -f "$1"/swim_cluster-*.whl
    CARGO_TARGET_DIR=$PWD/target/python target/ci/wheel/bin/pip wheel -q --no-deps -w "$1" \
        --config-settings build-args=--profile=dev ./python
) 9>target/ci/wheel.lock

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

# --- Tests

# Sets TEST_SEED to a seed that no run has had, unless it is set.
choose_fresh_seed() {
    export TEST_SEED=${TEST_SEED:-$((RANDOM << 30 | RANDOM << 15))}
    echo "TEST_SEED=$TEST_SEED"
}

# sweep SIM CLASS FIRST_SEED COUNT
sweep() { "$1" sweep --class "$2" --seeds "$3..$(($3 + $4))" --save target/replays; }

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

# rustup fails while another lane runs it.
need_rust_target() { flock "$(command -v rustup)" rustup target add "$1"; }
need_rust_component() { flock "$(command -v rustup)" rustup component add "$1"; }

# need_cargo_tool NAME VERSION builds cargo-NAME below target/ci, unless cargo has this version. It is not optimised, because
# that would take longer than any check.
need_cargo_tool() {
    local root=$PWD/target/ci/cargo-$1
    PATH=$root/bin:$PATH
    [[ $(cargo "$1" --version 2>/dev/null) == *" $2"* ]] ||
        CARGO_PROFILE_DEV_DEBUG=0 cargo install "cargo-$1" --version "$2" --root "$root" --debug --locked \
            --config 'profile.dev.package."*".opt-level=0'
}

need_deny() { need_cargo_tool deny 0.22.3; }

# need_conda PACKAGE… installs packages of conda-forge below target/ci, and puts their programs first on the path.
need_conda() {
    local packages=$*
    local folder=$PWD/target/ci/conda/${packages//[^[:alnum:].]/-}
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

# enter_python VERSION puts a virtual environment first on the path. It has the package, its linters and what its tests import.
enter_python() {
    local venv=$PWD/target/ci/python$1
    # A version manager has commands for versions that are not there.
    "python$1" -c '' 2>/dev/null || need_conda "python=$1"
    # Otherwise pyright downloads its own.
    [[ $(node --version 2>/dev/null) == v26.* ]] || need_conda nodejs=26
    need_venv "python$1" "$venv"
    build_wheel "$venv"

    PATH=$venv/bin:$PATH
    # In its own folder, so that the build of the workspace's tests does not wait for it.
    export CARGO_TARGET_DIR=$PWD/target/python
    # Python compiles only the modules that are imported, and each of them once.
    export PYTHONPYCACHEPREFIX=$venv/bytecode
    unset PYTHONDONTWRITEBYTECODE
    pip install -q --no-compile --no-deps --force-reinstall "$venv"/swim_cluster-*.whl pyzo==4.22.0
    pip install -q --no-compile "$venv"/swim_cluster-*.whl anyio hypothesis ipykernel msgspec mypy nbconvert numpy pydantic \
        pyright pytest pytest-asyncio ruff uvloop
}

# python_tests OPTION… runs pytest after `enter_python`, beside a member in Rust and a program that the package replaces.
python_tests() (
    cd python
    # With the features of the whole workspace, the programs of `peer` reuse the libraries of the wheel.
    cargo build --workspace --bins
    # A background job ignores Ctrl-C, which tests send.
    SWIM_PEER=$CARGO_TARGET_DIR/debug/peer env --default-signal=INT,QUIT pytest -p no:cacheprovider --durations 10 "$@"
)

# --- Programs that tests run beside swim

need_serf() {
    export SWIM_SERF=$PWD/target/ci/serf-python/bin/python
    .ci/need serf serf
    need_venv python3 target/ci/serf-python
    target/ci/serf-python/bin/pip install -q serfclient==1.2.0
}

need_originals() {
    export SWIM_ORIGINALS=$PWD/target/ci/originals/bin/python
    need_venv python3 target/ci/originals
    target/ci/originals/bin/pip install -q swim-protocol==0.6.3 cbor2==6.4.1
    # Yoton is a folder of Pyzo, which needs none of the rest.
    target/ci/originals/bin/pip install -q --no-deps pyzo==4.22.0
}

need_kernel() { .ci/need ip iproute2 nft nftables promtool prometheus; }

# All programs that tests of the workspace start.
need_test_tools() {
    .ci/need faketime faketime curl curl wget wget openssl openssl unshare util-linux pgrep procps
    need_kernel
    need_serf
    need_originals
}
