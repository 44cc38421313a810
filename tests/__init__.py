"""The end-to-end tests. Each folder `GROUP/SUITE` is a suite for pytest. See README.md."""

import os

# No test may reach a cluster of the user. A test that writes profiles sets its own directory.
os.environ.update(YEOUL_CONFIG_DIR=os.devnull, YEOUL_PROFILE="", YEOUL_BOOTSTRAP_SERVER="")
