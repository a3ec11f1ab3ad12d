"""Checks the files of keys and identities."""

import os
import stat
from collections.abc import Iterable
from contextlib import suppress

from swim.log import logger


def warn_if_readable(what: str, files: Iterable[str | os.PathLike[str] | bytes | None]) -> None:
    """Log the files that other users can read, as the program `swim` does. `bytes` are a key, and not a path."""
    for file in files:
        if file is None or isinstance(file, bytes):
            continue
        with suppress(OSError):  # it has been read, but may be gone
            if mode := _safer_mode(os.stat(file)):
                path = os.fspath(file)
                logger().warning(
                    "other users can read the %s in %s. To prevent this: chmod %s %s", what, path, mode, path
                )


def _safer_mode(found: os.stat_result) -> str | None:
    """Return the argument for `chmod`. The file of another user is read through its group, as in Kubernetes."""
    if found.st_uid == os.geteuid() and found.st_mode & (stat.S_IRWXG | stat.S_IRWXO):
        return "600"
    return "o=" if found.st_mode & stat.S_IRWXO else None
