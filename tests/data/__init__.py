"""Topics can be queried as tables."""
