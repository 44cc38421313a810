"""Kills the broker with -9 at random moments. Every acknowledged record must be present afterwards.

Each writer sends numbered records to its own partition, one request at a time, and remembers the last acknowledged one. After a kill, the
partition must contain 0, 1, 2, … without a gap up to that record, and at most one more, which was in progress.
ROUNDS and SEED set the number of kills and their times.
"""
