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
    *("__class__", "__float__", "__getattribute__", "__setattr__", "__traceback__", "__context__"),
    *("__annotations__", "__code__", "__qualname__", "__future__", "__main__", "__members__"),
    *("__orig_bases__", "__parameters__", "__required_keys__", "__supertype__", "__value__"),  # typing
    *("__default__", "__extra_items__"),  # typing
    *("__bases__", "__eq__", "__getstate__", "__post_init__", "__set__"),
    *("__metadata__", "__module__", "__mro__", "__subclasses__", "__wrapped__", "__aexit__"),
    *("__get_pydantic_core_schema__", "__pydantic_complete__", "__pydantic_decorators__"),  # pydantic's `BaseModel`
    *("__pydantic_config__", "__pydantic_fields__", "__pydantic_validator__"),  # its dataclasses
    "_typeshed",  # only for type checkers
}
OWN_OBJECTS = {"self", "cluster", "_cluster", "member", "_members", "other", "running", "_running", "stream"}
"""Names of the package's own objects. On any other one, `_loop` or `_tasks` would be that of asyncio."""
BACK_DOORS = {"currentframe", "f_back", "f_globals", "f_locals", "get_objects", "get_referents", "get_referrers"}
"""Public names that give access to the variables of other packages."""


def is_own(node):
    match node:
        case ast.Name(name) | ast.Attribute(_, name):
            return name in OWN_OBJECTS
        case ast.Subscript(container):
            return is_own(container)
    return False


def foreign_names(sources):
    """Return the private names of other packages that the sources use, also those in strings."""
    used, foreign, defined = set(), set(), {"_swim", "__version__"}
    for node in (node for source in sources for node in ast.walk(ast.parse(source))):
        match node:
            case ast.Attribute(ast.Name("self"), name, ast.Store()) | ast.Name(name, ast.Store()):
                defined.add(name)
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                defined.add(name)
            case ast.Attribute(owner, name) if not is_own(owner):
                foreign.add(name)
            case ast.Attribute(_, name) | ast.alias(name) | ast.ImportFrom(str(name)):
                used.update(name.split("."))
            case ast.Constant(str(name)) if re.fullmatch(r"_+[a-zA-Z]\w*", name):
                foreign.add(name)
    names = (foreign | (used - defined)) - DOCUMENTED - {"__version__"}
    return {name for name in names if name.startswith("_") or name in BACK_DOORS}


def test_the_package_names_no_private_attribute_of_another_one():
    sources = [file.read_text() for file in Path(swim.__file__).parent.glob("*.py")]
    assert foreign_names(sources) == set()


def test_the_extension_names_no_private_attribute_of_a_package():
    source = "".join(file.read_text() for file in (Path(__file__).parents[1] / "rust").glob("*.rs"))
    assert set(re.findall(r'"(_+[a-zA-Z]\w*)"', source)) <= DOCUMENTED | {"__version__"}


@pytest.mark.parametrize(
    "source",
    [
        "group._abort()",
        "getattr(task, '_abort')",
        "from a import _abort",
        "import a._abort",
        "a._abort = 1",
        "self._abort = group._abort",
        "self._abort = getattr(group, '_abort')",
    ],
)
def test_the_check_finds_a_private_name(source):
    assert foreign_names([source]) == {"_abort"}


def test_the_check_finds_access_to_the_variables_of_a_caller():
    assert foreign_names(["inspect.currentframe().f_back.f_locals"]) == {"currentframe", "f_back", "f_locals"}
