"""A user's test starts a broker, as docs/how-to/develop/testing.md describes. `--only=pip` compiles a release build in CARGO_TARGET_DIR."""
