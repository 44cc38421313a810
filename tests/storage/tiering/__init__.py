"""Moves records to a store, reads them from there, and restores a cluster.

Each test names the layout of its cluster, which becomes a part of its id: `--only=S3` selects those with this text.
The tests mostly wait, so `-n 4` runs four layouts at once.
"""
