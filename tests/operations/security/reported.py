"""Settings and credentials from public bug reports of other brokers, container images and clients."""

import contextlib
import os
import ssl
from unittest import mock

import confluent_kafka
import pytest

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.ports import reserve_ports
from tests.harness.security.acls import AUTHORIZER, SECONDS_MAX, Client, acl, errors_in, guarded_broker
from tests.harness.security.certificates import Authority, openssl
from tests.harness.security.settings import jaas, write_settings
from tests.harness.wire import Closed, Connection
from tests.operations.security.logins import SaslBroker, accepts, deliver

pytestmark = pytest.mark.yeoul_only

# kafkajs#506, kafka-python-ng#196, redpanda#9567 and confluent-kafka-python#1308.
ODD_USERS = {"CN=a,O=b": "x=1,y=2", "Böqüárd": "pässwörd", "ann@example.com": "xx^xx`xx<xx'@%*xxxx$"}


class Container(Broker):
    """Reads its security settings from environment variables, and has the listeners MUTUAL and SASL_PLAINTEXT."""

    def __init__(self, home):
        super().__init__(home)
        self.mutual, self.login = reserve_ports(2)

    def properties(self):
        plain, more = super().properties(), f",MUTUAL://127.0.0.1:{self.mutual},SASL_PLAINTEXT://127.0.0.1:{self.login}"
        return {
            **plain,
            **{key: plain[key] + more for key in ("listeners", "advertised.listeners")},
            "listener.security.protocol.map": plain["listener.security.protocol.map"]
            + ",MUTUAL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
        }

    def spawn(self):
        super().spawn("--environment")


def may_read_acls(connection):
    any_acl = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
    return not errors_in(connection.ask("DescribeAcls", 3, any_acl))


def is_super_user(port, authority, store=None):
    """Returns None if the listener rejects the client."""
    context, connection = ssl.create_default_context(cafile=authority.certificate), Connection(port)
    if store:
        context.load_cert_chain(store)
    try:
        connection.socket = context.wrap_socket(connection.socket, server_hostname="127.0.0.1")
        return may_read_acls(connection)
    except ssl.SSLError, ConnectionError, Closed:
        return None


def test_the_variables_of_container_images_secure_the_broker(tmp_path):
    """kafka-images#145, cp-docker-images#850, and bitnami/containers#46551 and #73485."""
    authority = Authority(tmp_path, "authority")
    openssl(
        "pkcs12", "-export", "-in", authority.issue("node"), "-out", tmp_path / "node.jks", "-passout", "pass:changeit"
    )
    (tmp_path / "credentials").write_text("changeit\n")
    variables = {
        "KAFKA_AUTHORIZER_CLASS_NAME": AUTHORIZER["authorizer.class.name"],
        "KAFKA_CFG_SUPER_USERS": "User:ANONYMOUS;User:CN=admin;User:admin",
        "KAFKA_SSL_KEYSTORE_FILENAME": str(tmp_path / "node.jks"),
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": str(tmp_path / "credentials"),
        "KAFKA_SSL_TRUSTSTORE_FILENAME": str(authority.certificate),
        "KAFKA_LISTENER_NAME_MUTUAL_SSL_CLIENT_AUTH": "required",
        "KAFKA_CONFIG_PROVIDERS": "env",
        "KAFKA_CONFIG_PROVIDERS_ENV_CLASS": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_SASL_ENABLED_MECHANISMS": "PLAIN",
        "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG": jaas(
            "PLAIN", user_admin="${env:OF_ADMIN}", user_ann="secret"
        ).replace(" ", " \\\n  "),
        "OF_ADMIN": "other-secret",
    }

    with mock.patch.dict(os.environ, variables), Container(tmp_path / "container") as broker:
        rights = [
            is_super_user(broker.mutual, authority, store)
            for store in (None, authority.issue("ann"), authority.issue("admin"))
        ]
        assert rights == [None, False, True], f"the rights without a certificate, of ann and of admin are {rights}"

        rights = [
            may_read_acls(Connection(broker.login).log_in(*login))
            for login in (("ann", "secret"), ("admin", "other-secret"))
        ]
        assert rights == [False, True], f"the rights of ann and of admin are {rights}"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Its PLAIN users are in a JAAS file, which refers to a system property. It has the topic `logins`."""
    home = tmp_path_factory.mktemp("reported")
    (home / "jaas.conf").write_text(f"KafkaServer {{ {jaas('PLAIN', user_carl='${of.carl}')} }};")
    options = f"-Djava.security.auth.login.config={home}/jaas.conf -Dof.carl=from-options"

    with contextlib.ExitStack() as stack:
        with mock.patch.dict(os.environ, KAFKA_OPTS=options):
            broker = stack.enter_context(SaslBroker(home, {"listener.name.out.plain.sasl.jaas.config": None}))

        topic = {"name": "logins", "num_partitions": 1, "replication_factor": 1}
        Connection(broker.port).ask("CreateTopics", 7, {"topics": [topic], "timeout_ms": 30_000})
        yield broker


@pytest.mark.parametrize(("user", "password"), ODD_USERS.items(), ids=["separators", "accents", "punctuation"])
def test_scram_users_and_passwords_can_contain_any_character(broker, tmp_path, user, password):
    path = tmp_path / "password.properties"
    path.write_text(f"SCRAM-SHA-512=password={password}\n", encoding="latin-1")

    yeoul("configs", "--bootstrap-server", broker.bootstrap, "--alter", "--user", user, "--add-config-file", path)

    wait_until(lambda: accepts(broker.out, user, password, "SCRAM-SHA-512"), SECONDS_MAX, f"{user} can log in")
    settings = {
        "bootstrap.servers": f"127.0.0.1:{broker.out}",
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": user,
        "sasl.password": password,
    }
    deliver(confluent_kafka.Producer(settings))


def test_a_jaas_file_can_refer_to_a_system_property(broker):
    assert not accepts(broker.out, "carl", "${of.carl}"), "the name of the system property is the password"
    assert accepts(broker.out, "carl", "from-options"), "the value of the system property is not the password"


def test_the_owner_of_a_group_reads_its_settings_without_a_permission_for_the_cluster(tmp_path):
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", username="alice", password="alice-secret"),
    }
    with guarded_broker(tmp_path / "broker") as broker, Client(broker.port) as admin:
        admin.set_acls(acl("alice", "ALTER_CONFIGS", "GROUP", "workers"))
        flags = ["--bootstrap-server", f"127.0.0.1:{broker.login_port}", "--group", "workers"]
        flags += ["--command-config", write_settings(tmp_path / "alice.properties", login)]

        yeoul("configs", *flags, "--alter", "--add-config", "share.delivery.count.limit=7")
        assert "share.delivery.count.limit=7" in yeoul("configs", *flags, "--describe").stdout
