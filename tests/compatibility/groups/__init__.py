"""Share groups, streams groups and converting groups with real clients. Each file is an area for `--only`."""
