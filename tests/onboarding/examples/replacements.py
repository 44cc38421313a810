"""The differences between the documents' commands and those that the suite runs. `^` and `$` match at the ends of a line."""

import re

# (pattern, replacement, reason)
REPLACEMENTS = [
    (r"^packaging/install$", "true", "the program is built already"),
    (r"^sudo install yeoul .*", "true", "the program is on the PATH already"),
    (r"^cargo test --workspace$", "true", "it is the suite `cargo`"),
    (r"^LOG_DIR=\S+ (yeoul server) --daemon", r"\1", "the suite has its own way to the background, and back"),
    (r"^cargo run --", "yeoul", "the program is built already"),
    (r"^python3 -m venv \.venv$", "ln -sfn {venv} .venv", "the suites have an environment with the same packages"),
    (r"^\.venv/bin/pip install -q .*", "true", "the same"),
    (
        r"yeoul views run \S+(?= > ~/yeoul-proof/.* &$)",
        r"timeout 120 \g<0> --bootstrap-server 127.0.0.1:9092",
        "it must also end if its block fails",
    ),
    (
        r"\byeoul (topics|groups|configs(?= --alter| \w)|produce|consume|consumer-groups|lag|cache|delete-records|acls|sql|status|backup(?: [a-z]+)?|views(?! run)(?: [a-z]+)?|scrub|erase|users|schemas|storage (?:deleted|purge|restore(?= --topic))|get-offsets|get|put)\b(?!.*--(bootstrap-server|http|profile))",
        r"yeoul \1 --bootstrap-server 127.0.0.1:9092",
        "the next row",
    ),
    (r"127\.0\.0\.1:9092,127\.0\.0\.1:9094,127\.0\.0\.1:9096", "{brokers}", "other suites run at the same time"),
    (r"^(yeoul sql .*--topic flights)$", r"echo 'from flights;' | \1", "the suite has no terminal for the prompt"),
    (
        r"^yeoul local-cluster start( --nodes 2.*| --data .*)?$",
        r"another_terminal yeoul local-cluster start\1 --port {port}",
        "it serves until Ctrl-C",
    ),
    (r"^yeoul demo( --port \d+)?$", "another_terminal yeoul demo --port {port}", "it serves until Ctrl-C"),
    (r"one:9092,two:9092", "127.0.0.1:{port}", "the suite has one broker"),
    (r":9092\b", ":{port}", "other suites run at the same time"),
    (r":9093\b", ":{controller_port}", "other suites run at the same time"),
    (r":9094\b", ":{second_port}", "other suites run at the same time"),
    (r":8081\b", ":{registry_port}", "other suites run at the same time"),
    (r":9095\b", ":{http_port}", "other suites run at the same time"),
    (r' --(data|location) "\$\(mktemp -d\)"$', r" --\1 {home}/temporary", "the suite leaves nothing behind"),
    (
        r"^yeoul server(?=$| --override (?:log|remote)\.| --data \S+/(?:temporary|yeoul-proof|yeoul-trial))",
        "yeoul server --port {port} --override yeoul.http.listener=127.0.0.1:{http_port} --override yeoul.registry.listener=127.0.0.1:{registry_port}",
        "other suites run at the same time",
    ),
    (
        r"^(yeoul lake --location \S+)(?= > .* &$)",
        r"timeout 120 \1 --listen 127.0.0.1:{lake_port} --bootstrap-server 127.0.0.1:{port}",
        "it must also end if its block fails",
    ),
    (
        r"^(yeoul lake --location \S+/temporary)$",
        r"PROGRAM=lake BOOTSTRAP_SERVERS=127.0.0.1:{lake_port} another_terminal \1 --listen 127.0.0.1:{lake_port} --bootstrap-server 127.0.0.1:{port}",
        "later commands query it",
    ),
    (
        r"^(yeoul views run \S+)(?: --metrics \S+)?$",
        r"PROGRAM=views another_terminal \1 --metrics 127.0.0.1:0 --bootstrap-server 127.0.0.1:{port}"
        "; until grep -q 'are current' ~/views.log; do kill -0 $(cat ~/views.pid); sleep 0.1; done",
        "it runs until Ctrl-C",
    ),
    (r":8181\b", ":{lake_port}", "other suites run at the same time"),
    (r"^yeoul server --port 9192", "yeoul server --port {port}", "other suites run at the same time"),
    (r"^yeoul stop\b.*", "stop_broker", "it would stop the brokers of other suites"),
    (r"/tmp/kraft-combined-logs", "{home}/kraft-combined-logs", "the suite leaves nothing behind"),
    (r"(?<![\w.}}])/(usr|var|etc)/", r"{home}/\1/", "the suite leaves nothing behind"),
    (r"(?<![\w.}}])/data/", "{home}/.local/share/yeoul/", "the broker of the suite keeps its data there"),
    (r"^(yeoul acls .*--remove.*)", r"echo y | \1", "it asks for a confirmation"),
    (
        r"^(yeoul backup (?:restore|verify) .*--from )s3://bucket/yeoul",
        r"\1{home}",
        "the suite has no bucket",
    ),
    (r"--hmac HMAC", "--hmac $(cat hmac)", "each token has another HMAC"),
    (r"--num-records \d+", "--num-records 150", "it takes less time"),
    (r"^yeoul rebalance\b", "yeoul rebalance --sample-seconds 0", "it takes less time"),
    (r"^yeoul plan --bootstrap-server", "yeoul plan --sample-seconds 3 --bootstrap-server", "it takes less time"),
    (r"--watch 10", "--watch 1", "it takes less time"),
    (r"--warmup-records \d+", "--warmup-records 100", "it takes less time"),
    (r"^((yeoul server|bin/kafka-server-start\.sh)\b.*)", r"another_terminal \1", "it serves until Ctrl-C"),
    (
        r"^((yeoul |bin/kafka-)(consume|(console|verifiable)(-share)?-consumer)\b(?!.*--(max-messages|exit-at-end)).*)",
        r"until_ctrl_c \1",
        "it reads until Ctrl-C",
    ),
    (r"^(yeoul verifiable-producer (?!.*--max-messages).*)", r"until_ctrl_c \1", "it writes until Ctrl-C"),
    (r"^(yeoul (consumer-groups|lag) .*--watch.*)", r"until_ctrl_c \1", "it prints until Ctrl-C"),
    (
        r"^(yeoul lake\b(?! drop| accept).*)",
        r"""until_ctrl_c bash -c 'exec "$@" 2>&1' - \1 --listen 127.0.0.1:0 --bootstrap-server 127.0.0.1:{port}""",
        "it serves until Ctrl-C",
    ),
]

# These run before the matching examples of `--help`.
SERVER = "another_terminal yeoul server --port {port} --override yeoul.http.listener=127.0.0.1:{http_port}"
AUTHORIZER = (
    SERVER
    + " --override super.users=User:ANONYMOUS \
--override authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
)
# The earlier examples have stored ACLs.
IGNORING_ACLS = SERVER + " --override authorizer.class.name="
LOGIN = (
    IGNORING_ACLS
    + """ --override delegation.token.secret.key=key --override sasl.enabled.mechanisms=PLAIN \
--override listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT \
--override 'listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a";'
printf '%s\\n' security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN \
'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="a";' > client.properties
"""
)
TOKEN = """
yeoul delegation-tokens --bootstrap-server 127.0.0.1:{port} --command-config client.properties --create --max-life-time-period -1 \
| grep -oE '[A-Za-z0-9+/]{{86}}==' > hmac
"""
TOPICS = """
for topic in flights airports measured; do
  yeoul topics --bootstrap-server 127.0.0.1:{port} --create --if-not-exists --topic $topic --partitions 6
done
seq 1100 | kcat -P -b 127.0.0.1:{port} -t flights -p 0
"""
JSON_TOPICS = """
for topic in flights shop.orders; do
  yeoul topics --bootstrap-server 127.0.0.1:{port} --create --if-not-exists --topic $topic
  echo '{{"carrier": "UA", "dest": "IAH"}}' | kcat -P -b 127.0.0.1:{port} -t $topic -p 0
done
"""
TABLES = """
for location in ~/.local/share/yeoul-lake lake; do
  yeoul lake --location $location --topics flights --listen 127.0.0.1:0 --bootstrap-server 127.0.0.1:{port} &
  until yeoul lake drop --topic flights --location $location >/dev/null 2>&1; do sleep 0.1; done
  kill $!; wait
done
"""
GROUP = "yeoul consumer-groups --bootstrap-server 127.0.0.1:{port} --reset-offsets --group invoices --topic measured --to-earliest --execute"
ORDERS = "yeoul topics --bootstrap-server 127.0.0.1:{port} --create --if-not-exists --topic orders"
CUSTOMERS = (
    ORDERS
    + """
seq -f 'customer-7|{{"customer": %g}}' 50 | kcat -P -b 127.0.0.1:{port} -t orders -p 0 -K '|'
"""
)
NEW_STOCK = """
yeoul topics --bootstrap-server 127.0.0.1:{port} --delete --if-exists --topic stock
yeoul topics --bootstrap-server 127.0.0.1:{port} --create --topic stock --partitions 1 \
--config cleanup.policy=compact --config yeoul.get.enable=true"""
STOCK = NEW_STOCK + "\nprintf 'pen:11\\nink:3\\n' | kcat -P -b 127.0.0.1:{port} -t stock -K :"
BASKET = """echo '{{"writes": [{{"key": "pen", "add": -2}}]}}' > basket.json"""
SHOP = """
echo 'create materialized view best_sellers as select carrier, count(*) as sold from shop.orders group by all' > shop.sql
"""
TRANSACTIONAL_ID = (
    "yeoul transactions --bootstrap-server 127.0.0.1:{port} forceTerminateTransaction --transactionalId orders-1"
)
NO_FLIGHTS = "yeoul topics --bootstrap-server 127.0.0.1:{port} --delete --if-exists --topic flights"
FORMATTED = "rm -rf {home}/kraft-combined-logs; yeoul storage format --standalone -t $(yeoul storage random-uuid) -c server.properties"
WRITING = """
yeoul verifiable-producer --bootstrap-server 127.0.0.1:{port} --topic flights --repeating-keys 10 --throughput 20 --max-messages 200 >/dev/null 2>&1 &
trap "kill $!" EXIT
"""
NUMBERS = "yeoul verifiable-producer --bootstrap-server 127.0.0.1:{port} --topic checked --max-messages 1000 >/dev/null"
SHARE_VERSION = "yeoul features --bootstrap-server 127.0.0.1:{port} upgrade --feature share.version=1"
EARLIEST = """
for group in gates inspectors perf-share-consumer workers; do
  yeoul configs --bootstrap-server 127.0.0.1:{port} --alter --group $group --add-config share.auto.offset.reset=earliest
done
"""
SHELLS = "mkdir -p ~/.config/fish/completions {home}/usr/share/bash-completion/completions {home}/usr/local/share/zsh/site-functions"
KILLED = (
    "rm -rf {home}/var/lib/kafka; mkdir -p {home}/var/lib/kafka; cp -r ~/.local/share/yeoul {home}/var/lib/kafka/data"
)
SURVIVOR = "rm -rf {home}/kraft-combined-logs; cp -r ~/.local/share/yeoul {home}/kraft-combined-logs"
FILES = """
stop_broker
cd ~/.local/share/yeoul/flights-0
[ -e 00000000000000000042.snapshot ] || cp "$(ls *.snapshot | head -n 1)" 00000000000000000042.snapshot
"""

# (pattern, commands, what the example needs)
GIVEN = [
    (r"^yeoul server server\.properties", FORMATTED, "formatted log directories"),
    (r"^yeoul rebalance --bootstrap-server \S+$", SERVER + TOPICS, "a broker, with an HTTP listener for `yeoul cache`"),
    (
        r"^yeoul users add shop",
        SERVER + " --override yeoul.registry.listener=127.0.0.1:{registry_port}",
        "a broker, also for `yeoul schemas`",
    ),
    (r"secret\.txt", "echo secret > secret.txt", "the file"),
    (r"order\.avsc", """echo '"string"' > order.avsc""", "the file"),
    (r"^yeoul profile add", "touch client.properties", "the file"),
    (r"^yeoul lag .*invoices", GROUP, "the group"),
    (
        r"^yeoul (consumer-groups .*--(skip|describe) --group|groups describe) airports",
        GROUP.replace("invoices", "airports").replace("measured", "flights"),
        "offsets",
    ),
    (r"^yeoul consume .*--key UA", "echo 1545 | yeoul produce flights --key UA", "a record with this key"),
    (r"^yeoul get stock pen$", STOCK, "a topic with lookups"),
    (r"^yeoul get stock --at", NEW_STOCK + " --config yeoul.put.enable=true", "a topic with puts"),
    (r"^yeoul put stock pen --add 12$", NEW_STOCK + " --config yeoul.put.enable=true", "a topic with puts"),
    (r"basket\.json", BASKET, "the file"),
    (r"count\.csv", "printf 'key,value\\nink,3\\n' > count.csv", "the file"),
    (r"^yeoul sql 'select carrier", JSON_TOPICS, "topics with JSON"),
    (r"^yeoul views run", SHOP, "the file"),
    (r"^yeoul views delete", "PROGRAM=views stop_broker", "no runner"),
    (r"^yeoul erase .*(--offset 42|--key customer-7)|where customer = 7", CUSTOMERS, "records to erase"),
    (r"^yeoul lake (drop|accept) --topic flights$", TABLES, "a table in both locations"),
    (r"^yeoul plan --bootstrap-server", WRITING, "traffic"),
    (r"^yeoul completion", SHELLS, "the directories of the shells"),
    (r"^kafka-topics\.sh", "PATH={home}/usr/local/bin:$PATH", "links in a directory of the PATH"),
    (r"^yeoul storage format", "rm -rf {home}/kraft-combined-logs", "new log directories"),
    (r"^yeoul metadata-quorum .*add-controller", FORMATTED, "formatted log directories"),
    (r"controller\.properties", "cp server.properties controller.properties", "the file"),
    (r"^yeoul storage recover --(data|log-dir)", KILLED, "the log directory of a broker that did not stop"),
    (r"^yeoul storage recover-quorum", SURVIVOR, "the log directory of a node that has run"),
    (r"^yeoul topics (.*--create --topic flights|create flights .*--config)", NO_FLIGHTS, "no topic of that name"),
    (r"^yeoul configs flights", TOPICS, "the topics"),
    (r"^echo .* console-producer", NO_FLIGHTS + TOPICS, "a topic that accepts records without keys"),
    (r"flights\.txt", "echo UA:1545 > flights.txt", "the file"),
    (r"counts\.txt", "printf '1\\t{{\"count\": 2}}\\n' > counts.txt", "the file"),
    (r"lines\.txt", "seq 10 > lines.txt", "the file"),
    (r"^yeoul console-consumer .*--group airports", WRITING, "new records"),
    (r"^yeoul console-consumer .*--key-format long", NO_FLIGHTS + TOPICS, "records without text as keys"),
    (r"^yeoul acls .*User:shop --producer", AUTHORIZER, "a broker with an authorizer"),
    (r"^yeoul delegation-tokens .*--create", LOGIN, "a broker with logins and tokens"),
    (r"^yeoul delegation-tokens .*--hmac", TOKEN, "a token"),
    (r"^yeoul broker-api-versions", IGNORING_ACLS, "a broker without logins"),
    (r"^yeoul transactions .*--topic orders", ORDERS, "the topic"),
    (r"^yeoul transactions .* describe ", TRANSACTIONAL_ID, "the transactional id"),
    (r"^yeoul verifiable-(share-)?consumer .*--max-messages", NUMBERS, "as many new records"),
    (
        r"^yeoul (verifiable-share-consumer|share-consumer-perf-test)",
        SHARE_VERSION,
        "the feature that an earlier example disables",
    ),
    (r"^yeoul (console-share-consumer|share-consumer-perf-test)", EARLIEST, "a group that reads the existing records"),
    (r"^yeoul dump-log", FILES, "the files of a stopped broker"),
    (r"^yeoul producer-perf-test .*acks=all", IGNORING_ACLS, "a broker"),
]

# (pattern, a part of the error, reason) of examples that fail on a broker of this suite
REJECTED = [
    (r"^yeoul health$", "no node runs in this container", "the suite `packaging` runs it in the image"),
    (r"^yeoul (status --production|backup( --|$))", "no store outside", "a default node fails the launch checklist"),
    (r"^yeoul reassign-partitions .*--(execute|verify)", "roker", "there is no second broker"),
    (r"^yeoul rebalance .*--(drain|remove)", "there is no broker 4", "there is no second broker"),
    (
        r"^yeoul backup (restore|verify) --from s3",
        "has no backup",
        "no cluster was lost; the suite `tiering` restores one",
    ),
    (r"^yeoul backup wait", "has a backup", "a default node has no backup; the suite `tiering` waits for one"),
    (r"^yeoul backup (purge|restore|verify) orders", "keeps no copy", "the same suite deletes topics with a backup"),
    (r"^yeoul storage download --config", "has no tier", "the same suite downloads from a store"),
    (r"^yeoul erase --status", "has no erasure", "each erasure has another id"),
    (r"^yeoul cluster unregister", "not currently registered", "there is no second node"),
    (r"^yeoul log-dirs .*--broker-list 1,2", "do not exist", "there is no second broker"),
    (r"^yeoul transactions .*abort .*--start-offset", "any open transactions", "no transaction hangs"),
    (r"^yeoul metadata-quorum .*add-controller", "kraft.version", "the quorum is static"),
]


def compiled(rows):
    """The rows with their patterns ready for use."""
    return [(re.compile(pattern, re.MULTILINE), *others) for pattern, *others in rows]


REPLACEMENTS, GIVEN, REJECTED = map(compiled, [REPLACEMENTS, GIVEN, REJECTED])
