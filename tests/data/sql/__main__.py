"""`yeoul sql` with the real DuckDB. With NIGHTLY=1, it reads all flights, and repeats the checks on Apache Kafka."""

import sys
import tempfile

from tests.data.sql import access, command, tables
from tests.data.sql.shell import Shell
from tests.harness.broker import Broker, default_kind
from tests.harness.suite import NIGHTLY, Suite
from tests.operations.security.guarded import add_logins
from tests.operations.security.secured import SecuredBroker


def run(suite, kind):
    properties = {"transaction.state.log.num.partitions": 1}
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-sql-suite-") as home,
        add_logins(Broker(home, kind, properties)) as broker,
    ):
        shell = Shell(broker)
        for action in [*tables.CHECKS, *command.CHECKS, *access.CHECKS]:
            suite.step(f"{kind}: {action.__doc__}", action, shell)
        suite.last_words_of(broker)
    if suite.nightly("queries over TLS, large records, and all checks on Apache Kafka"):
        with tempfile.TemporaryDirectory(prefix="yeoul-sql-suite-") as home, SecuredBroker(home, kind) as broker:
            suite.step(f"{kind}: {access.encrypted.__doc__}", access.encrypted, Shell(broker))


def main():
    suite = Suite("sql")
    for kind in dict.fromkeys([default_kind(), *(["apache-kafka"] if NIGHTLY else [])]):
        run(suite, kind)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
