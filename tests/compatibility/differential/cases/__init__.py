"""The cases, in the order of the run.

A case consists of the tested APIs, a title, and steps. `tests/run differential --only='Fetch: a session'` runs the matching cases.
"""

from tests.compatibility.differential.cases import (
    acls,
    cluster,
    compressions,
    configs,
    consumer_groups,
    coordinators,
    credentials,
    deletion,
    fetch,
    groups,
    list_offsets,
    metadata,
    nodes,
    offsets,
    partitions,
    precedence,
    produce,
    producers,
    quotas,
    raw,
    sasl,
    settings,
    share_delivery,
    share_members,
    share_state,
    streams_groups,
    topics,
    transactions,
)

# {file: its cases}
AREAS = {
    area.__name__.rpartition(".")[2]: area.CASES
    for area in (
        coordinators,
        cluster,
        groups,
        offsets,
        precedence,
        metadata,
        topics,
        produce,
        compressions,
        producers,
        fetch,
        list_offsets,
        configs,
        partitions,
        settings,
        acls,
        sasl,
        credentials,
        quotas,
        deletion,
        transactions,
        consumer_groups,
        share_delivery,
        share_members,
        share_state,
        streams_groups,
        nodes,
        raw,
    )
}

CASES = [case for cases in AREAS.values() for case in cases]
