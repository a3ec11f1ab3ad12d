"""Finds a field with `Any` that pydantic does not read where it writes it.

The comparison cannot show that such a field has got another value, because any JSON may be the right one for `Any`. So
its type is refused. pydantic's schema has the final aliases of models, dataclasses and typed dicts.
"""

from collections.abc import Iterator
from typing import Any

from swim import libraries
from swim.hints import is_own, split, walk

_NOT_TYPES = "default", "metadata", "serialization"
"""Keys of a schema that do not describe what is read."""


def find_misread(kind: Any) -> str | None:
    """Describe the first such field inside a type."""
    schemas = [libraries.schema_of(each) for each in walk(kind, []) if not is_own(split(each)[1])]
    for node, config in _nodes(schemas, {}):
        if node.get("type") in ("model-fields", "typed-dict", "dataclass-args") and (name := _misread(node, config)):
            return f"the field {name!r} has `Any` in its type, and is written and read by different names"
    return None


def _nodes(schema: Any, config: dict[str, Any]) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Yield the parts of a schema, each with the options of the record around it."""
    if isinstance(schema, list | tuple):
        for each in schema:
            yield from _nodes(each, config)
    elif isinstance(schema, dict):
        is_node = isinstance(schema.get("type"), str)  # otherwise its keys are names of the program
        if is_node:
            config = schema.get("config", config)
            yield schema, config
        yield from _nodes([each for key, each in schema.items() if not is_node or key not in _NOT_TYPES], config)


def _misread(record: dict[str, Any], config: dict[str, Any]) -> str | None:
    """Return the name of such a field of a record."""
    fields = record["fields"]
    by_name: dict[str, Any] = fields if isinstance(fields, dict) else {field["name"]: field for field in fields}
    written = {
        name: field.get("serialization_alias", name) if config.get("serialize_by_alias") else name
        for name, field in by_name.items()
        if not field.get("serialization_exclude")
    }
    keys = {*written.values(), *(field["property_name"] for field in record.get("computed_fields", ()))}
    for name, key in written.items():
        paths = _paths(by_name[name].get("validation_alias", name)) if config.get("validate_by_alias", True) else []
        paths.append([name])
        read = next((path for path in paths if path[0] in keys), None)
        # A reference may lead to `Any`, too.
        if read != [key] and any(node["type"] in ("any", "definition-ref") for node, _ in _nodes(by_name[name], {})):
            return name
    return None


def _paths(alias: Any) -> list[list[Any]]:
    """Return the places at which a field is looked for, in their order."""
    if isinstance(alias, str):
        return [[alias]]
    return list(alias) if isinstance(alias[0], list) else [alias]
