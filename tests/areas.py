"""Runs a suite that consists of areas. Each area is a module with a function `run(suite)`."""

import importlib

from broker import Suite


def run_areas(name, areas, words, by_name=()):
    """Runs `areas`, or the areas that `--only=AREA,AREA` in `words` selects. Only that flag runs an area of `by_name`. Returns the exit status."""
    only = [area for word in words if word.startswith("--only=") for area in word.removeprefix("--only=").split(",")]
    unknown = set(only) - {*areas, *by_name}
    if unknown:
        return f"no area {', '.join(sorted(unknown))}: there are {', '.join([*areas, *by_name])}"
    suite = Suite(name)
    for area in only or areas:
        importlib.import_module(area).run(suite)
    return suite.end()
