"""The end-to-end tests. Each suite is a program: `python -m tests.storage.crash` in the repository's root. See README.md."""
