"""Writes flights with their carrier as key, while the broker, a producer and a consumer are killed.

1. A producer sends all flights to 6 partitions. A group of three members reads and commits them.
2. At 20 %, the broker is killed with -9 and restarted. At 40 %, the producer is killed, and another one sends the missing flights.
3. At 60 %, the broker is killed again. When 80 % are handled, a member of the group is killed and replaced.
4. At the end, every flight is in the log once, in order for each carrier. The group has handled all flights and committed the end offsets.
"""
