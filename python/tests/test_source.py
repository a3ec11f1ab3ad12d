"""The package uses only public parts of other packages."""

import ast
import re
from pathlib import Path

import pytest

import swim

DOCUMENTED = {
    "_exit",  # os
    "_fields",  # named tuples
    *("__aenter__", "__anext__", "__await__", "__call__", "__doc__", "__init__", "__name__", "__new__", "__next__"),
    *("__float__", "__setattr__"),
    *("__annotations__", "__code__", "__qualname__", "__future__", "__main__", "__members__"),
    *("__orig_bases__", "__parameters__", "__required_keys__", "__supertype__", "__value__"),  # typing
    *("__bases__", "__eq__", "__getstate__", "__post_init__", "__set__"),
    "_typeshed",  # only for type checkers
}


def foreign_names(sources):
    """Return the names with a leading underscore that the sources use and do not define, also those in strings."""
    used, defined = set(), {"_swim", "__version__"}
    for node in (node for source in sources for node in ast.walk(ast.parse(source))):
        match node:
            case ast.Attribute(ast.Name("self"), name, ast.Store()) | ast.Name(name, ast.Store()):
                defined.add(name)
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                defined.add(name)
            case ast.Attribute(_, name) | ast.alias(name) | ast.ImportFrom(str(name)):
                used.update(name.split("."))
            case ast.Constant(str(name)) if re.fullmatch(r"_+[a-zA-Z]\w*", name):
                used.add(name)
    return {name for name in used - defined - DOCUMENTED if name.startswith("_")}


def test_the_package_names_no_private_attribute_of_another_one():
    sources = [file.read_text() for file in Path(swim.__file__).parent.glob("*.py")]
    assert foreign_names(sources) == set()


def test_the_extension_names_no_private_attribute_of_a_package():
    source = "".join(file.read_text() for file in (Path(__file__).parents[1] / "rust").glob("*.rs"))
    assert set(re.findall(r'"(_+[a-zA-Z]\w*)"', source)) <= DOCUMENTED | {"__version__"}


@pytest.mark.parametrize(
    "source", ["group._abort()", "getattr(task, '_abort')", "from a import _abort", "import a._abort", "a._abort = 1"]
)
def test_the_check_finds_a_private_name(source):
    assert foreign_names([source]) == {"_abort"}
