"""The named code of the manual, from the files that `tests/blocks` writes."""

import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

with TemporaryDirectory() as folder:
    subprocess.run([Path(__file__).parents[2] / ".ci/blocks", folder], check=True)
    LANGUAGE = dict(line.split("\t") for line in Path(folder, "index.tsv").read_text().splitlines())
    CODE = {name: Path(folder, name).read_text() for name in LANGUAGE}
    OUTPUT = {name: file.read_text() for name in LANGUAGE if (file := Path(folder, f"{name}.output")).exists()}


def group(prefix: str, language: str = "python") -> dict[str, str]:
    """Return the blocks of a group in the order of their page, by the rest of their names."""
    names = [name for name in CODE if name.startswith(f"{prefix}/") and LANGUAGE[name] == language]
    assert names, f"the manual has no {language} block named {prefix}/…"
    return {name.removeprefix(f"{prefix}/"): CODE[name] for name in names}
