"""All pages and actions of the console in Chromium. The programs in browser/ run from the cache, with their packages."""

import contextlib
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import quote

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check, same, wait_until
from tests.harness.ports import reserve_server_port
from tests.harness.suite import NIGHTLY
from tests.operations.console.members import commit, connect, offsets_of
from tests.operations.console.shop import LONG_TOPIC, ODD_GROUP, Shop
from tests.operations.console.web import SECONDS_MAX, Browser, console_broker

FOLDER = Path(__file__).resolve().parent / "browser"
HOME = Path(os.environ["YEOUL_CACHE"]) / "console"
RUN_SECONDS_MAX = 1800
MATRIX = ["--all"] if NIGHTLY else []
# check.mjs finds a page of each kind by its links. These pages have no link, or they have content that strains the layout.
PATHS = [
    "/groups/invoice-export",
    "/groups/order-mails/reset?to=offset&offset=450",
    "/groups/order-mails/delete",
    "/groups/checkout/members",
    "/topics/orders/settings/retention.ms?value=8&unit=hours",
    "/search?q=order",
    "/topics/absent",
    "/connect",
    f"/topics/{LONG_TOPIC}",
    f"/groups/{quote(ODD_GROUP, safe='')}",
    "/sql?q=from+orders+limit+5",
    "/topics/orders/settings/cleanup.policy",
    "/topics/orders/settings/unclean.leader.election.enable",
    "/topics/orders",
    "/topics/orders?q=teapot",
    "/topics/orders?partition=99",
    "/topics/returns",
    "/topics/__consumer_offsets",
    "/groups/shipping",
    "/groups/fraud-model",
    "/groups/connect-cluster",
    "/groups/shipping/reset?to=oldest",
    "/groups/order-mails/reset?to=shift",
    "/groups?q=nothing",
    f"/groups/{quote(ODD_GROUP, safe='')}/reset?to=newest",
    f"/groups/{quote(ODD_GROUP, safe='')}/delete",
    *(
        f"/topics/{LONG_TOPIC}/{tab}"
        for tab in (
            "groups",
            "partitions",
            "table",
            "settings?all=yes",
            "produce",
            "delete",
            "delete-messages",
            "add-partitions",
        )
    ),
]
LETTER = ("고객-1".encode(), '{"text": "안녕 <b>"}'.encode(), [("trace-id", b"7")])


def installed_program(program):
    """Copies the programs, installs their packages if the list has changed, and returns the path of a program."""
    shutil.copytree(FOLDER, HOME, dirs_exist_ok=True, ignore=shutil.ignore_patterns("node_modules"))
    installed, lock = HOME / "node_modules" / ".yeoul-lock.json", FOLDER / "package-lock.json"
    if not installed.exists() or installed.read_bytes() != lock.read_bytes():
        subprocess.run(["npm", "ci", "--silent", "--no-audit", "--no-fund"], cwd=HOME, check=True, timeout=600)
        shutil.copy(lock, installed)
    return HOME / program


def node(program, broker, *words):
    """The command line of a program."""
    return ["node", installed_program(program), address_of(broker), *words]


def address_of(broker):
    return f"http://127.0.0.1:{broker.http_port}"


def wait_for_rates(broker):
    def has_forecast():
        return Browser(broker).api("/groups/invoice-export")["forecast"]["kind"] == "loses_messages"

    wait_until(has_forecast, SECONDS_MAX, "the console predicts the loss of messages", 0.25)


def pages(broker):
    with Shop(broker) as shop:
        shop.add_oddities()
        wait_for_rates(broker)
        command = node("check.mjs", broker, "--all", *PATHS)
        done = subprocess.run(command, capture_output=True, text=True, timeout=RUN_SECONDS_MAX)
    check(done.returncode == 0, done.stdout + done.stderr)
    return done.stdout.strip()


def chromium(address):
    """The process of actions.mjs."""
    return subprocess.Popen(
        ["node", installed_program("actions.mjs"), address, *MATRIX],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def perform(process, *actions):
    for action in actions:
        print(action, file=process.stdin, flush=True)
        findings = json.loads(process.stdout.readline() or '["actions.mjs has ended"]')
        check(not findings, f"{action}: " + "\n".join(findings))


@contextlib.contextmanager
def stock_page(broker):
    """The address of the inventory example's page."""
    port = reserve_server_port()

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(
        [sys.executable, REPOSITORY / "examples/inventory/page/server.py", str(port), address_of(broker)]
    ) as server:
        try:
            wait_until(listens, SECONDS_MAX, "the stock page listens")
            yield f"http://127.0.0.1:{port}"
        finally:
            server.terminate()


def refuses_other_sites(address):
    for headers in ({"Host": "localhost.evil.example"}, {"Origin": "http://evil.example"}):
        for method, path in (("GET", "/stock"), ("POST", "/ordered/sku-01")):
            with contextlib.closing(
                http.client.HTTPConnection(address.removeprefix("http://"), timeout=SECONDS_MAX)
            ) as connection:
                connection.request(method, path, headers=headers)
                same(connection.getresponse().status, 403)


class Person:
    """Does the actions of actions.mjs, and verifies their results with librdkafka."""

    def __init__(self, broker, process):
        self.broker, self.process = broker, process
        self.admin, self.producer = (kind({"bootstrap.servers": broker.bootstrap}) for kind in (AdminClient, Producer))
        self.consumer = Consumer(
            {"bootstrap.servers": broker.bootstrap, "group.id": "unused", "enable.auto.commit": False}
        )

    def do(self, *actions):
        perform(self.process, *actions)

    def topics(self):
        return self.admin.list_topics(timeout=SECONDS_MAX).topics

    def message(self, topic, index, offset):
        self.consumer.assign([TopicPartition(topic, index, offset)])
        found = wait_until(lambda: self.consumer.poll(0.1), SECONDS_MAX, f"{topic} has a message")
        self.consumer.unassign()
        return found.key(), found.value(), found.headers()

    def write_letter(self, value):
        self.producer.produce("letters", value, partition=1)
        check(self.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge the message")

    def offsets(self):
        with contextlib.closing(connect(self.broker, "readers")) as connection:
            return offsets_of(connection, "readers")

    def first_message(self):
        self.do("firstMessage")
        same(self.message("greetings", 0, 0)[1], b"hello")

    def create_and_produce(self):
        self.do("createTopic", "produce", "produceAgain", "search")
        same(len(self.topics()["letters"].partitions), 2)
        same([self.message("letters", 1, offset) for offset in (0, 1)], [LETTER, LETTER])

    def correct_value(self):
        stock = NewTopic("shelf", 6, 1, config={"cleanup.policy": "compact", "yeoul.get.enable": "true"})
        self.admin.create_topics([stock])["shelf"].result(SECONDS_MAX)
        # librdkafka's default partitioner chooses partition 4, and Java's chooses 1.
        self.producer.produce("shelf", "11", "sku-1")
        check(self.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge the message")
        self.do("correctValue")
        same(self.message("shelf", 4, 1)[:2], (b"sku-1", b"0"))

    def change_setting(self):
        self.do("changeSetting")
        (described,) = self.admin.describe_configs([ConfigResource("topic", "letters")]).values()
        same(described.result(SECONDS_MAX)["retention.ms"].value, str(8 * 3_600_000))

    def reset_offsets(self):
        commit(self.broker, "readers", {("letters", 1): 0})
        self.do("resetOffsets")
        same(self.offsets(), {("letters", 0): 0, ("letters", 1): 2})

    def skip_message(self):
        commit(self.broker, "readers", {("letters", 1): 1})
        self.do("skipMessage")
        same(self.offsets(), {("letters", 1): 2})

    def watch_updates(self):
        self.do("openLivePage")
        self.write_letter("a new letter")
        self.do("updates", "startFollowing")
        self.write_letter("the newest letter")
        self.do("follow")

    def delete(self):
        self.do("deleteGroup", "eraseMessage", "deleteMessages")
        same(
            (self.offsets(), self.consumer.get_watermark_offsets(TopicPartition("letters", 1), SECONDS_MAX)),
            ({}, (4, 4)),
        )
        self.do("deleteTopic")
        check("letters" not in self.topics(), "the topic still exists")

    def sell(self):
        """The test writes the stock itself, to save two JVMs. The suite `inventory` runs the real jobs at night."""
        topics = [
            NewTopic("requests", 1),
            NewTopic("stock", 1, config={"cleanup.policy": "compact", "yeoul.get.enable": "true"}),
        ]
        for creation in self.admin.create_topics(topics).values():
            creation.result(SECONDS_MAX)
        job = Producer({"bootstrap.servers": self.broker.bootstrap, "transactional.id": "kappa"})
        job.init_transactions(SECONDS_MAX)

        def begin(quantity):
            job.begin_transaction()
            job.produce("stock", json.dumps({"quantity": quantity, "events": 1}), "available seoul/sku-07")
            same(job.flush(SECONDS_MAX), 0)

        begin(1)
        job.commit_transaction(SECONDS_MAX)
        with stock_page(self.broker) as address:
            refuses_other_sites(address)
            self.do(f"openStock {address}", "stockShows sku-07 found 1", "stockShows sku-21 absent –", "sell sku-07")
            order = json.loads(self.message("requests", 0, 0)[1])
            same((order["kind"], order["sku"], order["quantity"]), ("ordered", "sku-07", 1))
            begin(0)
            self.do("stockShows sku-07 pending 1")
            job.commit_transaction(SECONDS_MAX)
            self.do("stockShows sku-07 sold-out 0")
            for deletion in self.admin.delete_topics(["requests", "stock"]).values():
                deletion.result(SECONDS_MAX)
            self.do("stockShows sku-07 unavailable ?", "statesDiffer found absent pending unavailable", "closeStock")

    def sign_in(self):
        with console_broker(has_logins=True) as guarded:
            self.do("preferences", f"signIn {address_of(guarded)}", f"manageAccess {address_of(guarded)}")


def run(suite):
    with console_broker({"num.partitions": 1, "transaction.state.log.num.partitions": 1}) as broker:
        with chromium(address_of(broker)) as process:
            person = Person(broker, process)
            with contextlib.closing(person.consumer):
                for title, action in [
                    ("a new user sees the first message", person.first_message),
                    ("create a topic, then produce, download, repeat and search a message", person.create_and_produce),
                    ("change a setting", person.change_setting),
                    ("skip a message with the keyboard", person.skip_message),
                    ("reset offsets with the keyboard, and copy the command", person.reset_offsets),
                    ("pages update themselves, report a lost broker, pause, and follow messages", person.watch_updates),
                    ("erase a message, and delete a group, messages and a topic", person.delete),
                    ("the stock page sends a sale, and tells absent, pending and unavailable apart", person.sell),
                    ("find the current value of a key, and correct it in its partition", person.correct_value),
                    ("save preferences, sign in and out, and give a new user an ACL and a quota", person.sign_in),
                ]:
                    suite.step(f"browsers: {title}", action)
        suite.nightly_step(
            "browsers: each page is accessible, fits the window, and can be read without JavaScript", pages, broker
        )
        suite.last_words_of(broker)
