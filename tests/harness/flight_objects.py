"""The flights as JSON objects with typed fields."""

from typing import Any

from tests.harness.flights import flights

NAMES = (
    "year month day dep_time sched_dep_time dep_delay arr_time sched_arr_time arr_delay carrier flight tailnum origin dest "
    "air_time distance hour minute time_hour".split()
)
TEXTS = {"carrier", "tailnum", "origin", "dest", "time_hour"}


def flight_objects(count: int) -> list[dict[str, Any]]:
    """The first flights as dictionaries, with their number as `id`."""

    def value(name: str, text: str) -> int | str | None:
        return None if text in ("NA", "") else text if name in TEXTS else int(float(text))

    return [
        {"id": number, **{name: value(name, text) for name, text in zip(NAMES, line.split(","), strict=True)}}
        for number, (_, line) in enumerate(flights()[:count])
    ]
