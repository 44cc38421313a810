"""Erases single records, and searches the files of the running nodes for them. Only Yeoul can erase records.

Each test names the layout of its cluster, which becomes a part of its id: `--only=witness` selects those with this text.
ROUNDS and SEED set the number of rounds with random kills, and their nodes.
"""
