"""The ways in which a check fails."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


class Failure(AssertionError):
    """A failed check."""


def check(condition: object, sentence: str) -> None:
    """Fails with the message unless the condition is true."""
    if not condition:
        raise Failure(sentence)


def same(found: object, expected: object) -> None:
    """Fails unless the values are equal."""
    if found != expected:
        raise Failure(f"expected {shortened(repr(expected), 2_000)}, found {shortened(repr(found), 2_000)}")


def wait_until(condition: Callable[[], T | None], seconds: float, sentence: str, pause: float = 0.02) -> T:
    """Calls `condition` every `pause` seconds, and returns its first true value.

    `sentence` says what is expected. It becomes the message of the `Failure` after `seconds`.
    """
    deadline = time.monotonic() + seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {seconds} s, expected: {sentence}")
        time.sleep(pause)


def shortened(text: str, length_max: int = 20000) -> str:
    """The first and the last characters of a long text."""
    if len(text) <= length_max:
        return text
    half = length_max // 2
    return f"{text[:half]}\n[{len(text) - length_max:,} characters]\n{text[-half:]}"
