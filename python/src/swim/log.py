"""The logger of the package."""

import logging


def logger() -> logging.Logger:
    """Return it. It is created for the first warning, because `dictConfig` disables the loggers that exist."""
    return logging.getLogger("swim")
