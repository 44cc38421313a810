"""The console and its JSON API, on real brokers. `--only=AREA,AREA` selects files."""
