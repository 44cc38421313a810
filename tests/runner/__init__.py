"""The programs behind .ci/run and tests/seeds. They need only Python's standard library."""
