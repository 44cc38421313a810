"""A single broker keeps its records: through crashes, upgrades, failed disks, compaction and retention."""
