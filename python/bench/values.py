"""Measures how long the sender of a value takes to encode it: `python python/bench/values.py`."""

import dataclasses
import timeit
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID, uuid4

import pydantic

import swim


class Line(pydantic.BaseModel):
    """A line of an order."""

    name: str
    count: int
    price: Decimal
    note: str | None = None


class Order(pydantic.BaseModel):
    """An order."""

    id: UUID
    at: datetime
    lines: list[Line]
    coupon: str | None = None


@dataclasses.dataclass
class Row:
    """A record with a part of any type."""

    id: int
    data: Any


def measure(name: str, kind: Any, value: Any, number: int) -> None:
    """Print the best time of several runs, and the length of the message."""
    topic = swim.Topic("bench", kind)
    seconds = min(timeit.repeat(lambda: topic.encode(value), number=number, repeat=25)) / number
    print(f"{name:45} {seconds * 1e6:8.0f} µs {len(topic.encode(value)[1]):7} bytes")


if __name__ == "__main__":
    lines = [Line(name="tea", count=count, price=Decimal("1.99")) for count in (1, 2, 3)]
    measure("a pydantic order of three lines", Order, Order(id=uuid4(), at=datetime.now(UTC), lines=lines), 100)
    rows = [Row(number, {"day": date(2026, 1, 7)}) for number in range(1000)]
    measure("1 000 dataclasses with a date in Any", list[Row], rows, 1)
