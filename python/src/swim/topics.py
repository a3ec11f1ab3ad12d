"""Topics with types."""

from types import UnionType
from typing import Any, Generic, TypeVar, overload

from swim.codec import Codec
from swim.hints import name_of
from swim.typed import Read, Write, read, write
from swim.values import decode, encode_untyped

__all__ = ["Encoded", "Topic", "read", "topic_of", "write"]

Question = TypeVar("Question")
Answer = TypeVar("Answer")


class Topic(Generic[Question, Answer]):
    """A topic with the types of its messages or requests, and of its responses.

    Type checkers then know the result of `ask`, and handlers and subscribers receive these types. The encoded JSON is
    the same as without types. For other types, pass `write`, which converts a value to JSON types, and `read`, which
    converts it back to the given type, like `msgspec.to_builtins` and `msgspec.convert`.

    >>> import asyncio, swim
    >>> from dataclasses import dataclass
    >>> from datetime import date
    >>> @dataclass
    ... class Item:
    ...     name: str
    ...     best_before: date
    >>> PRICE = swim.Topic("shop/price", Item, int)
    >>> def price(item: Item) -> int:
    ...     return 3 if item.best_before > date(2026, 1, 1) else 1
    >>> async def main():
    ...     async with swim.member("docs", "alice", key=bytes(32), bind="127.0.0.1:0") as alice:
    ...         alice.serve(PRICE, price)
    ...         return await alice.ask(PRICE, Item("milk", date(2026, 1, 7)))
    >>> asyncio.run(main())
    3
    """

    @overload
    def __init__(
        self,
        name: str,
        question: type[Question],
        answer: type[Answer],
        *,
        write: Write | None = ...,
        read: Read | None = ...,
        checked: bool = ...,
    ) -> None: ...

    @overload
    def __init__(
        self: "Topic[None, None]",
        name: str,
        question: None,
        answer: None = ...,
        *,
        write: Write | None = ...,
        read: Read | None = ...,
        checked: bool = ...,
    ) -> None: ...

    @overload
    def __init__(
        self: "Topic[Question, None]",
        name: str,
        question: type[Question],
        answer: None = ...,
        *,
        write: Write | None = ...,
        read: Read | None = ...,
        checked: bool = ...,
    ) -> None: ...

    @overload
    def __init__(
        self: "Topic[None, Answer]",
        name: str,
        question: None,
        answer: type[Answer],
        *,
        write: Write | None = ...,
        read: Read | None = ...,
        checked: bool = ...,
    ) -> None: ...

    @overload
    def __init__(
        self,
        name: str,
        question: type[Any] | UnionType | object,
        answer: type[Any] | UnionType | object = ...,
        *,
        write: Write | None = ...,
        read: Read | None = ...,
        checked: bool = ...,
    ) -> None: ...

    def __init__(
        self,
        name: str,
        question: Any,
        answer: Any = None,
        *,
        write: Write | None = None,
        read: Read | None = None,
        checked: bool = True,
    ) -> None:
        """Set the name and the types: JSON types, bytes, dataclasses, dates, pydantic models, and lists of them.

        A topic that is not served needs no type for responses. Raises `TypeError` for an unsupported type.
        With `checked=False`, the sender does not compare a value with what its own type would read. Use that if the
        receiver has another type. The option does not change the JSON, and secrets, infinities and NaNs still raise.
        """
        self.name = name
        self._types = question, answer
        self._question = Codec(question, write, read, checked)
        self._answer = Codec(answer, write, read, checked)

    def __repr__(self) -> str:
        """Return the name and the types."""
        question, answer = map(name_of, self._types)
        return f"swim.Topic({self.name!r}, {question}, {answer})"

    def encode(self, value: Any) -> tuple[bool, bytes]:
        """Encode a message or a request. Raises `ValueError` if a library would lose a part of it."""
        return self._question.encode(value)

    def encode_answer(self, value: Any) -> tuple[bool, bytes]:
        """Encode a response. Raises `ValueError` if a library would lose a part of it."""
        return self._answer.encode(value)

    def decode_question(self, is_json: bool, body: bytes) -> Question:
        """Decode a message or a request."""
        question: Question = self._question.decode(is_json, body)
        return question

    def decode_answer(self, is_json: bool, body: bytes) -> Answer:
        """Decode a response."""
        answer: Answer = self._answer.decode(is_json, body)
        return answer


class _Untyped(Topic[Any, Any]):
    """A topic for JSON types and bytes."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._types = object, object

    encode = staticmethod(encode_untyped)
    encode_answer = staticmethod(encode_untyped)
    decode_question = staticmethod(decode)
    decode_answer = staticmethod(decode)


class Encoded(Topic[Any, Any]):
    """A topic with a request that is encoded now, and sent later. An error is raised only then."""

    def __init__(self, topic: Topic[Any, Any], value: Any) -> None:
        """Encode the request."""
        self.name = topic.name
        self._topic = topic
        self._request: tuple[bool, bytes] | Exception
        try:
            self._request = topic.encode(value)
        except Exception as error:  # of any kind, because programs can have their own `write`
            self._request = error

    def __repr__(self) -> str:
        """Describe the topic."""
        return repr(self._topic)

    def encode(self, value: Any) -> tuple[bool, bytes]:
        """Return the stored request, whatever `value` is."""
        if isinstance(self._request, Exception):
            raise self._request
        return self._request

    def decode_answer(self, is_json: bool, body: bytes) -> Any:
        """Decode a response."""
        return self._topic.decode_answer(is_json, body)


def topic_of(topic: str | Topic[Question, Answer]) -> Topic[Any, Any]:
    """Return a topic, without types if only its name is given."""
    return topic if isinstance(topic, Topic) else _Untyped(topic)
