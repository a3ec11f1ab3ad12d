"""Finds the program's own code in a type: validators, serializers and constructors. What they change is intended."""

import dataclasses
import inspect
import sys
from functools import lru_cache
from types import MemberDescriptorType
from typing import Annotated, Any, get_args, get_origin, get_type_hints

from swim import libraries
from swim.hints import field_names

_SERIALIZERS = "PlainSerializer", "WrapSerializer"
_FUNCTIONS = *_SERIALIZERS, "AfterValidator", "BeforeValidator", "PlainValidator", "WrapValidator", "StringConstraints"
CHANGING_OPTIONS = {
    "coerce_numbers_to_str",
    "json_encoders",
    "str_strip_whitespace",
    "str_to_lower",
    "str_to_upper",
    "use_enum_values",
}
"""Options of a model with which a program asks for a change of its values."""


@lru_cache(maxsize=4096)
def in_class(made: Any) -> bool:
    """Return whether a class has code that may change any part of its values."""
    if libraries.is_model(made):
        decorators = made.__pydantic_decorators__
        methods = "__init__", "model_dump", "model_post_init", "model_validate"
        return bool(
            decorators.model_validators
            or decorators.model_serializers
            or decorators.root_validators
            or any(made.model_config.get(option) for option in CHANGING_OPTIONS)
            or any(_overrides(made, method) for method in methods)
        )
    if libraries.is_pydantic_dataclass(made) or hasattr(made, "model_validate"):
        return True
    if dataclasses.is_dataclass(made):
        return not only_stores(made)
    return hasattr(made, "__post_init__") or _has_own_schema(made)


@lru_cache(maxsize=4096)
def in_fields(made: Any) -> frozenset[str]:
    """Return the fields of a model that have a validator or a serializer."""
    if not libraries.is_model(made):
        return frozenset()
    decorators = made.__pydantic_decorators__
    functions = decorators.field_validators, decorators.field_serializers, decorators.validators
    named = {name for group in functions for each in group.values() for name in each.info.fields}
    return frozenset(
        name
        for name, field in made.model_fields.items()
        if named & {name, "*"} or getattr(field, "exclude_if", None) or any(map(is_function, marks_of(field)))
    )


def has_validator(model: Any, name: str) -> bool:
    """Return whether a field of a model has a validator of the program."""
    decorators = model.__pydantic_decorators__
    validators = [*decorators.field_validators.values(), *decorators.validators.values()]
    marks = {type(mark).__name__ for mark in marks_of(model.model_fields[name]) if is_function(mark)}
    return bool(marks.difference(_SERIALIZERS)) or any({name, "*"} & set(each.info.fields) for each in validators)


@lru_cache(maxsize=4096)
def has_serializer(model: Any) -> bool:
    """Return whether a model writes any of its fields itself."""
    decorators = model.__pydantic_decorators__
    marks = [mark for field in model.model_fields.values() for mark in marks_of(field)]
    return bool(
        decorators.model_serializers
        or decorators.field_serializers
        or model.model_config.get("json_encoders")
        or _overrides(model, "model_dump")
        or any(type(mark).__name__ in _SERIALIZERS or _has_own_schema(type(mark)) for mark in marks)
    )


@lru_cache(maxsize=4096)
def has_serializer_for_json(model: Any) -> bool:
    """Return whether a model has a serializer that runs only for JSON."""
    decorators = model.__pydantic_decorators__
    methods = [*decorators.model_serializers.values(), *decorators.field_serializers.values()]
    marks = [mark for field in model.model_fields.values() for mark in marks_of(field)]
    options = [method.info for method in methods] + marks
    is_for_json = any(getattr(each, "when_used", "").startswith("json") for each in options)
    return is_for_json or bool(model.model_config.get("json_encoders"))


@lru_cache(maxsize=4096)
def may_convert(model: Any, name: str) -> bool:
    """Return whether code of a model sees the written form of a field, and so can replace pydantic's conversion."""
    decorators = model.__pydantic_decorators__
    of_fields = [*decorators.field_validators.values(), *decorators.validators.values()]
    validators = [*decorators.model_validators.values(), *decorators.root_validators.values()]
    validators += [each for each in of_fields if {name, "*"} & set(each.info.fields)]
    marks = {type(mark).__name__ for mark in marks_of(model.model_fields[name]) if is_function(mark)}
    return bool(
        serializer_modes(model, name)
        or marks - {"AfterValidator", "StringConstraints"}
        or getattr(model.model_fields[name], "exclude_if", None)
        or any(each.info.mode != "after" for each in validators)
        or any(_overrides(model, method) for method in ("__init__", "model_validate"))
    )


@lru_cache(maxsize=4096)
def serializer_modes(model: Any, name: str) -> frozenset[str]:
    """Return `when_used` of each serializer that may write a field of a model."""
    decorators = model.__pydantic_decorators__
    options = [each.info for each in decorators.model_serializers.values()]
    options += [each.info for each in decorators.field_serializers.values() if {name, "*"} & set(each.info.fields)]
    options += [mark for mark in marks_of(model.model_fields[name]) if type(mark).__name__ in _SERIALIZERS]
    modes = {each.when_used for each in options}
    if model.model_config.get("json_encoders") or _overrides(model, "model_dump"):
        modes.add("always")
    return frozenset(modes)


def is_hidden_in(kind: Any) -> bool:
    """Return whether a type has code that `in_class` and `in_fields` miss, such as a serializer in a typed dict."""
    seen: list[Any] = []
    pending = [kind]
    while pending:
        kind = pending.pop()
        if kind in seen:
            continue
        seen.append(kind)
        made = get_origin(kind) or kind
        pending += get_args(kind)
        if (fields := libraries.fields_of(made) if isinstance(made, type) else None) is not None:
            pending += fields.values()
            continue
        if field_names(made) is not None:
            inner = list(get_type_hints(made, include_extras=True).values())
            if in_class(made):
                pending += inner
                continue
            # Decorated methods, and options.
            attributes = [each for base in made.__mro__ for each in vars(base).values()]
            if hasattr(made, "__pydantic_config__") or any("pydantic" in type(each).__module__ for each in attributes):
                return True
        else:  # an alias or a `NewType`
            inner = [getattr(made, name) for name in ("__value__", "__supertype__") if hasattr(made, name)]
        if any(is_function(mark) for each in inner for mark in _marks(each, [])):
            return True
        pending += inner
    return False


def marks_of(field: Any) -> list[Any]:
    """Return what `Annotated` adds to the field of a model, also to the types inside it."""
    return [*field.metadata, *_marks(field.annotation, [])]


def _marks(kind: Any, seen: list[Any]) -> list[Any]:
    if type(kind).__name__ == "TypeAliasType":
        return [] if kind in seen else _marks(kind.__value__, [*seen, kind])
    if get_origin(kind) is Annotated:
        return [*kind.__metadata__, *_marks(get_args(kind)[0], seen)]
    return [mark for each in get_args(kind) for mark in _marks(each, seen)]


def is_function(mark: Any) -> bool:
    """Return whether a mark of `Annotated` changes values at the program's request."""
    return type(mark).__name__ in _FUNCTIONS or _has_own_schema(mark if isinstance(mark, type) else type(mark))


def _has_own_schema(made: Any) -> bool:
    method = getattr(made, "__get_pydantic_core_schema__", None)
    return method is not None and not method.__module__.startswith("pydantic")


def _overrides(model: Any, name: str) -> bool:
    base = sys.modules["pydantic.main"].BaseModel
    owner = next(each for each in model.__mro__ if name in vars(each))
    return owner is not base and not owner.__module__.startswith("pydantic")


def only_stores(made: Any) -> bool:
    """Return whether creating a dataclass runs no code of the program, which could change a value."""
    has_metaclass = type(made) is not type
    if has_metaclass or hasattr(made, "__post_init__") or made.__new__ is not object.__new__:
        return False
    if not _is_generated(made.__init__):
        return False
    if made.__setattr__ is not object.__setattr__ and not _is_generated(made.__setattr__):
        return False
    attributes = [inspect.getattr_static(made, field.name, None) for field in dataclasses.fields(made)]
    # A slot only stores.
    return not any(hasattr(each, "__set__") and not isinstance(each, MemberDescriptorType) for each in attributes)


def _is_generated(function: Any) -> bool:
    """Return whether `dataclass` has written a method: it has no file, and got its name after it was compiled."""
    if not inspect.isfunction(function):
        return False
    return function.__code__.co_filename == "<string>" and function.__code__.co_qualname != function.__qualname__
