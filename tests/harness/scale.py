"""How much work a test does."""

import os

# Whether random tests run more rounds, and with more kinds of faults. tests/nightly sets the variable.
# A test that runs only at night has the marker `nightly` instead.
NIGHTLY: bool = os.environ.get("NIGHTLY") == "1"
