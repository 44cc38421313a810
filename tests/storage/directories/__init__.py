"""Tests two log directories. Kafka's tools describe them and move replicas between them. A failed disk must take its directory offline, a
full one must not.

Needs root to mount small file systems: a tmpfs for the full disk, and ext4 on a loop device for the failed one.
Only Yeoul accepts records again without a restart when a full disk has space. Apache Kafka takes such a directory offline, so these checks
do not run with it.
"""
