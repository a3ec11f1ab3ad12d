"""Tells from the declaration of a pydantic model which of its fields arrive equal, whatever their values are.

pydantic has validated those values, so their classes need no check. Only what is listed here counts as known.
"""

from datetime import date, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from swim import bare, libraries, own_code
from swim.hints import NONE

_SCALARS = str, int, float, bool, NONE, date, timedelta, Decimal, UUID
_MODULES = "ipaddress", "pathlib", "pydantic.networks"
_OPTIONS = own_code.CHANGING_OPTIONS | {
    *("alias_generator", "populate_by_name", "validate_by_alias", "validate_by_name"),
    *("allow_inf_nan", "str_max_length", "str_min_length", "strict"),
    *("arbitrary_types_allowed", "defer_build", "extra", "from_attributes", "frozen", "protected_namespaces"),
    *("json_schema_extra", "title", "use_attribute_docstrings"),
    *("revalidate_instances", "validate_assignment", "validate_default"),
}


def is_exact_scalar(made: Any) -> bool:
    """Return whether pydantic restores each value of a class."""
    return made in _SCALARS or (isinstance(made, type) and made.__module__.startswith(_MODULES))


def is_plain(model: Any) -> bool:
    """Return whether a model reads each field where it writes it, and does so in the default form."""
    config, fields = model.model_config, model.model_fields
    if not model.__pydantic_complete__ or not config.keys() <= _OPTIONS or config.get("extra") == "allow":
        return False
    # Reading such a field needs `round_trip`.
    if libraries.computed_fields(model) and (config.get("extra") == "forbid" or own_code.in_class(model)):
        return False
    for name, field in fields.items():
        alias = field.validation_alias or name
        if alias != name and (not isinstance(alias, str) or alias in fields or not libraries.reads_by_name(model)):
            return False
        if (field.exclude and field.is_required()) or getattr(field, "exclude_if", None):
            return False
        if not all(map(_is_harmless, own_code.marks_of(field))):
            return False
    return True


def doubtful_defaults(model: Any) -> set[str]:
    """Return the fields whose default a receiver may refuse or change. It validates them, and the sender has not."""
    fields = {name: each for name, each in model.model_fields.items() if not (each.is_required() or each.exclude)}
    return {name for name, field in fields.items() if not _has_valid_default(model, name, field)}


def _has_valid_default(model: Any, name: str, field: Any) -> bool:
    if own_code.has_validator(model, name):  # which must not run here
        return False
    # A call of any other factory could have an effect. It is code of the program, whose result is trusted.
    if field.default_factory not in (None, list, tuple, set, frozenset, dict, str):
        return True
    return bare.accepts(model, name, field.get_default(call_default_factory=True))


def _is_harmless(mark: Any) -> bool:
    """Return whether a mark of `Annotated` is a constraint, a remark, or code of the program."""
    made = type(mark)
    is_of_pydantic = made.__module__.startswith("pydantic")
    is_constraint = made.__name__ == "FieldInfo" or any(each.__module__ == "annotated_types" for each in made.__mro__)
    return not is_of_pydantic or is_constraint or own_code.is_function(mark)
