"""What the suites and the benchmarks share: checks, brokers, clusters, and a client for raw requests."""
