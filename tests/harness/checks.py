"""The ways in which a check fails."""

import time


class Failure(Exception):
    """A failed check."""


def check(condition, sentence):
    """Fails with the message unless the condition is true."""
    if not condition:
        raise Failure(sentence)


def same(found, expected):
    """Fails unless the values are equal."""
    if found != expected:
        raise Failure(f"expected {shortened(repr(expected), 2_000)}, found {shortened(repr(found), 2_000)}")


def wait_until(condition, seconds, sentence, pause=0.02):
    """Waits for the first true value of condition(). Fails with the message when the time is up."""
    deadline = time.monotonic() + seconds
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {seconds} s, expected: {sentence}")
        time.sleep(pause)


def shortened(text, length_max=20_000):
    """The first and the last characters of a long text."""
    half = length_max // 2
    return (
        text if len(text) <= length_max else f"{text[:half]}\n[{len(text) - length_max:,} characters]\n{text[-half:]}"
    )
