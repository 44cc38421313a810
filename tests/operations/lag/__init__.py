"""Group id collisions, the causes of lag and their remedies, with real clients. For Yeoul only.

The files whose names start with `check_` have the tests. `--only=AREA,AREA` selects them.
"""
