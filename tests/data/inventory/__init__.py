"""examples/inventory prints the lines of its reference, notices a wrong answer, and leaves nothing behind.

    tests/run inventory [--only=lake,views,mistakes,cluster,serve,tiered,restore,all]

Only the areas `tiered`, `restore` and `all` need Java. NIGHTLY=1 adds them.
`all` has INVENTORY_EVENTS events (default: 2 million).
"""
