"""Java, librdkafka and kafka-python produce and consume during restarts, faults and reassignments.

harness/faults/history.py checks their history.

tests/run faults --only=PART    restart, upgrade, random, moves, transactions, chain, mixed, early-coordinator, leader-changes,
                                forgotten-batches, witness or witness-transactions. By default, upgrade and the last six do not run
FAULT_SECONDS                   minimum duration of the random faults (0). Each fault occurs at least once
PINGS                           1: the default sessions, with pings, instead of sessions of 3 s. The part mixed never has pings
ROUNDS                          restarts of each node in a rolling restart (1)
SEED                            seed of the random faults (7)
OLD_YEOUL                       the program from which upgrade starts (default: built from the git history)
"""
