"""Starts the program on log directories that earlier versions wrote, after a clean stop and after kill -9.
At night, it also continues their stores and tables.

`YEOUL=OLD_PROGRAM tests/run upgrades --store=COMMIT` writes a new sample with the program of that commit, to `stored/COMMIT`.
That version's `yeoul-lake` must be in the same folder as OLD_PROGRAM.
"""
