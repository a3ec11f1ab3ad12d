"""Converts the fields of a record without the program's own code. What still changes then, a library has changed."""

import sys
import typing
from contextlib import suppress
from functools import lru_cache
from typing import Annotated, Any, Literal, get_args, get_origin

from swim import hints, libraries, own_code, typed, values

MISSING = object()
"""Stands for a field that is written under a name that is not read."""

_DROPPED_OPTIONS = own_code.CHANGING_OPTIONS | {"alias_generator", "defer_build", "validate_default"}
"""Options that a bare model lacks. Its fields have their generated aliases already."""


def convert(made: Any, fields: dict[str, Any], kinds: dict[str, Any], model: Any, round_trip: bool) -> dict[str, Any]:
    """Return the fields as they would arrive, except those that cannot be converted without the program's code.

    `made` is the class of the record, and `model` the innermost model that is or contains it, if any.
    """
    # All at once if possible, because the alias of a field can be the name of another one.
    with suppress(Exception):  # of any kind, because the validators of inner classes run
        return _convert(made, fields, kinds, model, round_trip)
    converted: dict[str, Any] = {}
    for name, value in fields.items():
        with suppress(Exception):
            converted |= _convert(made, {name: value}, kinds, model, round_trip)
    return converted


def accepts(model: Any, name: str, value: Any) -> bool:
    """Return whether the type and the constraints of a model's field accept a value as it is."""
    with suppress(Exception):  # of any kind, because the validators of inner classes run
        bare = _bare_model(model, (name,), model)
        return bool(getattr(libraries.read({name: value}, bare), name) == value)
    return False


def _convert(made: Any, fields: dict[str, Any], kinds: dict[str, Any], model: Any, round_trip: bool) -> dict[str, Any]:
    if model is None and not libraries.is_pydantic_dataclass(made):
        converted = {}
        for name, value in fields.items():
            write, read = _codec(made, kinds[name])
            written = typed.write(value, round_trip) if round_trip else write(value)
            converted[name] = read(values.decode(*values.encode(written)), kinds[name])
        return converted
    bare = _bare_model(made, tuple(fields), model)
    if bare is None:
        raise TypeError("the fields need the program's code")
    if model is None:  # outside of a model, pydantic only reads its dataclasses
        written = typed.write(fields, round_trip)
    else:
        sent = bare.model_construct().model_copy(update=fields)
        written = sent.model_dump(mode="json", round_trip=round_trip, warnings=False)
    arrived = libraries.read(values.decode(*values.encode(written)), bare)
    return {name: getattr(arrived, name) if name in arrived.model_fields_set else MISSING for name in fields}


@lru_cache(maxsize=1024)
def _codec(made: Any, kind: Any) -> tuple[typed.Write, typed.Read]:
    if own_code.is_hidden_in(kind):
        raise TypeError(f"a field of {made} needs the program's code")
    return typed.codec(kind)


@lru_cache(maxsize=1024)
def _bare_model(made: Any, names: tuple[str, ...], model: Any) -> Any:
    """Return a model with these fields of a record and the options of `model`, or `None` if that is impossible."""
    pydantic = sys.modules["pydantic"]
    options = getattr(made, "__pydantic_config__", model.model_config if model else {})
    config = {name: each for name, each in options.items() if name not in _DROPPED_OPTIONS}
    try:
        fields = {name: _bare_field(made, name) for name in names}
        if any(own_code.is_hidden_in(kind) for kind, _ in fields.values()):
            return None
        return pydantic.create_model("Bare", __config__=config | {"protected_namespaces": ()}, **fields)
    except Exception:  # such as a class that only the program converts, or a recursive alias
        return None


def _bare_field(made: Any, name: str) -> tuple[Any, Any]:
    """Return the type of a field and its options, for `create_model`."""
    field = libraries.field_info(made, name)
    if field is None:
        return _bare_type(typing.get_type_hints(made, include_extras=True)[name]), None
    options = {each: getattr(field, each) for each in ("validation_alias", "serialization_alias", "discriminator")}
    return _annotated(field.annotation, field.metadata), sys.modules["pydantic"].Field(None, **options)


def _bare_type(kind: Any) -> Any:
    """Return a type without the validators and serializers that `Annotated` adds to it and to its arguments."""
    if type(kind).__name__ == "TypeAliasType":
        return _bare_type(kind.__value__)
    origin: Any = get_origin(kind)
    arguments = get_args(kind)
    if origin is Annotated:
        return _annotated(arguments[0], arguments[1:])
    if origin is Literal or not arguments:
        return kind
    bare = tuple(map(_bare_type, arguments))
    if bare == arguments:
        return kind
    generic: Any = typing.Union if origin in hints.UNIONS else origin
    return generic[bare]


def _annotated(kind: Any, marks: Any) -> Any:
    kept = [mark for mark in marks if not own_code.is_function(mark)]
    return Annotated[_bare_type(kind), *kept] if kept else _bare_type(kind)
