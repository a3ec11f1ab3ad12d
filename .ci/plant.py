#!/usr/bin/env python3
"""Merges all planted bugs into one copy of the sources, each behind a run-time switch (mutant schemata).

    .ci/plant.py           checks that all patches apply and merge
    .ci/plant.py FOLDER    also writes the copy, to a folder below target

A bug is a plain diff in .ci/planted/NAME.patch, after a line such as `Search: class t` that names the search which
must find it. In the copy, the body of each function that it changes becomes

    match crate::planted_bug() { "NAME" => { patched body } _ => { original body } }

and PLANTED_BUG=NAME switches it on. So a patch may change only bodies of functions in a library. These must not be
`const`, which cannot read the switch. Nor may they return a closure inside `impl Trait`, because each body would have
another type; only the build finds that.
"""

import os
import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

# Relies on rustfmt: a function ends at the first brace with the indentation of its signature.
FUNCTION = re.compile(
    r"""
    ^(?P<indent>\ *)
    (?P<signature>(?:pub(?:\(.*?\))?\ )?(?:const\ |async\ )?fn\ (?:.*[^;{}\n]\n)*?.*\{\n)
    (?P<body>(?:.*\n)*?)
    (?P=indent)\}$
    """,
    re.MULTILINE | re.VERBOSE,
)

SWITCH = """
fn planted_bug() -> &'static str {
    extern crate std;
    static NAME: std::sync::OnceLock<std::string::String> = std::sync::OnceLock::new();
    NAME.get_or_init(|| std::env::var("PLANTED_BUG").unwrap_or_default())
}
"""

# The other modules of this test program find no planted bug, and are most of its build.
SEARCHES_ONLY = {Path("swim-talk/tests/it/main.rs"): "mod app;\nmod job_laws;\nmod jobs;\nmod locks;\n"}


def apply(patch: Path) -> dict[Path, str]:
    """Returns the patched text of each file that the patch changes."""
    paths = [Path(name) for name in re.findall(r"^\+\+\+ b/(\S+)", patch.read_text(), re.MULTILINE)]
    with tempfile.TemporaryDirectory() as folder:
        for path in filter(Path.exists, paths):
            write_if_changed(folder / path, path.read_bytes())
        # Without a repository, git takes the paths as relative to the folder, wherever that is.
        if subprocess.run(["git", f"--git-dir={os.devnull}", "apply", patch.resolve()], cwd=folder).returncode:
            sys.exit(f"{patch} does not apply; write it again")
        return {path: (folder / path).read_text() for path in paths}


def without_bodies(source: str) -> str:
    """Returns the part of a file that no patch may change."""
    return FUNCTION.sub(r"\g<signature>", source)


def merge_file(original: str, mutants: dict[Path, str]) -> str:
    """Returns a file with a switch in each function that a mutant changes. The key of a mutant is its patch."""
    functions = list(FUNCTION.finditer(original))
    arms: dict[re.Match[str], str] = defaultdict(str)
    for patch, mutant in mutants.items():
        if without_bodies(mutant) != without_bodies(original):
            sys.exit(f"{patch} changes code outside the body of a function; plant the bug where that code is used")
        for function, patched in zip(functions, FUNCTION.finditer(mutant), strict=True):
            if patched["body"] == function["body"]:
                continue
            if "const fn " in function["signature"]:
                sys.exit(f"{patch} changes a const function; plant the bug in a caller")
            arms[function] += f'"{patch.stem}" => {{\n{patched["body"]}}}\n'

    merged = original
    # From the end, so that the earlier offsets stay valid.
    for function in reversed(functions):
        if function in arms:
            body = f"match crate::planted_bug() {{\n{arms[function]}_ => {{\n{function['body']}}}\n}}\n"
            merged = merged[: function.start("body")] + body + merged[function.end("body") :]
    return merged


def merge(patches: list[Path]) -> dict[Path, str]:
    """Returns the text of each file that gets a bug or the switch."""
    mutants: dict[Path, dict[Path, str]] = defaultdict(dict)
    for patch in patches:
        if not patch.read_text().startswith("Search: "):
            sys.exit(f"{patch} must begin with a line such as 'Search: class t'; .ci/steps/planted lists the searches")
        for path, text in apply(patch).items():
            mutants[path][patch] = text
    merged = {path: merge_file(path.read_text(), mutants[path]) for path in mutants}
    for root in {Path(path.parts[0], "src/lib.rs") for path in merged}:
        # A bug often leaves a variable unused.
        merged[root] = "#![allow(warnings)]\n" + merged.get(root, root.read_text()) + SWITCH
    return merged


def write_if_changed(path: Path, content: bytes) -> None:
    """Keeps the modification time of an unchanged file, so that cargo does not build it again."""
    if not path.exists() or path.read_bytes() != content:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


def write_copy(folder: Path, replaced: dict[Path, str]) -> None:
    """Copies the sources, and deletes all other files of the folder."""
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True)
    paths = {path for path in map(Path, listed.split("\0")) if path.is_file()}
    for path in folder.rglob("*"):
        if path.is_file() and path.relative_to(folder) not in paths:
            path.unlink()
    for path in paths:
        write_if_changed(folder / path, replaced[path].encode() if path in replaced else path.read_bytes())


def main() -> None:
    """Runs the command."""
    folders = [Path(argument).resolve() for argument in sys.argv[1:]]
    os.chdir(Path(__file__).resolve().parent.parent)
    if len(folders) > 1 or any(Path("target").resolve() not in folder.parents for folder in folders):
        sys.exit(__doc__)
    patches = sorted(Path(".ci/planted").glob("*.patch"))
    merged = merge(patches)
    if folders:
        write_copy(folders[0], merged | SEARCHES_ONLY)
    print(f"merged {len(patches)} bugs into {len(merged)} files")


if __name__ == "__main__":
    main()
