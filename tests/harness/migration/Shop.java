import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.function.Function;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;

/**
 * The Java clients of a cluster that moves. The argument is a file with the client settings of a super user.
 *
 * Each line of the input is a command, and each line of the output is its result as JSON. shop.py describes the commands.
 */
@SuppressWarnings("removal")
public class Shop {
    static final Properties SETTINGS = new Properties();
    static final Duration POLL = Duration.ofSeconds(1);
    static Admin admin;
    static int connectionsMax = 10_000;

    public static void main(String[] arguments) throws Exception {
        SETTINGS.load(new FileReader(arguments[0]));
        admin = Admin.create(SETTINGS);
        var input = new BufferedReader(new InputStreamReader(System.in));
        var json = new ObjectMapper();
        for (String line; (line = input.readLine()) != null; ) {
            try {
                System.out.println(json.writeValueAsString(Collections.singletonMap("result", execute(line.split(" ")))));
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println(json.writeValueAsString(Map.of("failure", error.toString())));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    static Object execute(String[] words) throws Exception {
        switch (words[0]) {
            case "write" -> Load.write();
            case "read" -> Load.read();
            case "pace" -> Load.pauseMs = Long.parseLong(words[1]);
            case "drain" -> Load.isDraining = true;
            case "status" -> { return Load.status(); }
            case "fill" -> State.ALL.put(words[1], new State(words[1], words[2]));
            case "resume" -> { return State.ALL.get(words[1]).resume(); }
            case "inventory" -> { return Inventory.take(); }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return null;
    }

    interface Action { void run() throws Exception; }

    static Map<String, Object> settings(Map<String, ?> login, Object... pairs) {
        Map<String, Object> settings = new HashMap<>();
        SETTINGS.forEach((key, value) -> settings.put((String) key, value));
        settings.putAll(login);
        for (int index = 0; index < pairs.length; index += 2) settings.put((String) pairs[index], pairs[index + 1]);
        return settings;
    }

    static Map<String, String> login(String user, String password, boolean isToken) {
        String module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        return Map.of("sasl.jaas.config", "%s required username=\"%s\" password=\"%s\" tokenauth=%s;".formatted(module, user, password, isToken));
    }

    static Map<String, String> login(DelegationToken token) {
        return login(token.tokenInfo().tokenId(), token.hmacAsBase64String(), true);
    }

    static KafkaProducer<String, String> producer(Map<String, ?> login, Object... pairs) {
        return new KafkaProducer<>(settings(login, pairs), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(Map<String, ?> login, Object... pairs) {
        var settings = settings(login, pairs);
        settings.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed"));
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    static KafkaShareConsumer<String, String> shareConsumer(Map<String, ?> login, Object... pairs) {
        return new KafkaShareConsumer<>(settings(login, pairs), new StringDeserializer(), new StringDeserializer());
    }

    static void configure(ConfigResource.Type type, String name, Map<String, String> configs) throws Exception {
        var changes = configs.entrySet().stream().map(entry -> new AlterConfigOp(new ConfigEntry(entry.getKey(), entry.getValue()), AlterConfigOp.OpType.SET));
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(type, name), changes.toList())).all().get();
    }

    static NewTopic topic(String name, int partitions, Map<String, String> configs) {
        return new NewTopic(name, partitions, (short) 3).configs(configs);
    }

    /** A user with a password, a delegation token, quotas, and all permissions for the names with a prefix. */
    record User(Map<String, String> password, Map<String, String> token) {
        static User create(String name, String prefix) throws Exception {
            String password = UUID.randomUUID().toString();
            var credentials = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096);
            admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(name, credentials, password))).all().get();
            var owner = new KafkaPrincipal("User", name);
            var token = admin.createDelegationToken(new CreateDelegationTokenOptions().owner(owner).renewers(List.of(owner))).delegationToken().get();
            var rates = List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 5e7), new ClientQuotaAlteration.Op("request_percentage", 987.5));
            var entities = Stream.of(Map.of("user", name), Map.of("user", name, "client-id", "reports"), Map.of("client-id", name));
            admin.alterClientQuotas(entities.map(entity -> new ClientQuotaAlteration(new ClientQuotaEntity(entity), rates)).toList()).all().get();
            var all = new AccessControlEntry(owner.toString(), "*", AclOperation.ALL, AclPermissionType.ALLOW);
            var types = Stream.of(ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID);
            admin.createAcls(types.map(type -> new AclBinding(new ResourcePattern(type, prefix, PatternType.PREFIXED), all)).toList()).all().get();
            return new User(login(name, password, false), login(token));
        }
    }

    /** Waits until each broker has applied all earlier changes. A broker applies them in order, so a later setting proves this. */
    static void waitForBrokers() throws Exception {
        String key = "max.connections.per.ip", mark = Integer.toString(++connectionsMax);
        for (Node node : admin.describeCluster().nodes().get()) {
            var broker = new ConfigResource(ConfigResource.Type.BROKER, node.idString());
            configure(broker.type(), broker.name(), Map.of(key, mark));
            while (!mark.equals(admin.describeConfigs(List.of(broker)).all().get().get(broker).get(key).value())) {
                Thread.sleep(50);
            }
        }
    }

    /** Clients with Kafka's default timeouts and retries. shop_librdkafka.py describes their records. */
    static class Load {
        static final String ORDERS = "shop.orders", COUNTS = "shop.counts";
        static final int PARTITIONS = 3;
        static final Map<String, AtomicLong> RECORDS = new ConcurrentHashMap<>(), LONGEST_MS = new ConcurrentHashMap<>();
        static final Set<String> RUNNING = ConcurrentHashMap.newKeySet();
        static final List<String> ERRORS = new CopyOnWriteArrayList<>();
        static volatile boolean isDraining;
        static volatile long pauseMs;
        static User user;

        static void write() throws Exception {
            user = User.create("shop", "shop.");
            admin.createTopics(List.of(topic(ORDERS, PARTITIONS, Map.of()), topic(COUNTS, 1, Map.of()))).all().get();
            configure(ConfigResource.Type.GROUP, "shop.share", Map.of("share.auto.offset.reset", "earliest", "share.isolation.level", "read_committed"));
            waitForBrokers();
            start("java-idempotent", Load::writeIdempotently);
            start("java-transactional", Load::writeTransactions);
        }

        static void read() {
            start("java-classic", () -> readInGroup("java-classic", "classic", ORDERS));
            start("java-consumer", () -> readInGroup("java-consumer", "consumer", ORDERS));
            start("java-share", Load::readShared);
            start("java-streams", () -> readInGroup("java-streams", "classic", COUNTS));
            countWithStreams();
        }

        static void start(String name, Action client) {
            RECORDS.put(name, new AtomicLong());
            RUNNING.add(name);
            new Thread(() -> {
                try {
                    client.run();
                } catch (Exception error) {
                    fail(name, error);
                }
                RUNNING.remove(name);
            }).start();
        }

        static void fail(String name, Throwable error) {
            error.printStackTrace();
            ERRORS.add(name + ": " + error + (error.getCause() == null ? "" : ", caused by " + error.getCause()));
        }

        static Object status() {
            Map<String, Long> longest = new TreeMap<>();
            LONGEST_MS.forEach((name, millis) -> longest.put(name, millis.getAndSet(0)));
            return Map.of("running", List.copyOf(RUNNING), "records", RECORDS, "longest_ms", longest, "errors", ERRORS);
        }

        /** A new pace also applies to the current pause. */
        static void pause() throws InterruptedException {
            for (long begin = System.nanoTime(); !isDraining && System.nanoTime() - begin < pauseMs * 1_000_000; ) Thread.sleep(Math.min(pauseMs, 50));
        }

        static void noteWait(String name, long beginNanos) {
            LONGEST_MS.computeIfAbsent(name, key -> new AtomicLong()).accumulateAndGet((System.nanoTime() - beginNanos) / 1_000_000, Math::max);
        }

        /** Sends a record to each partition. The future fails if a record fails. */
        static CompletableFuture<Void> sendRound(Producer<String, String> producer, String name, String value) {
            return CompletableFuture.allOf(IntStream.range(0, PARTITIONS).mapToObj(partition -> {
                var sent = new CompletableFuture<Void>();
                producer.send(new ProducerRecord<>(ORDERS, partition, name + "-" + partition, value), (place, error) -> {
                    if (error == null) sent.complete(null);
                    else sent.completeExceptionally(error);
                });
                return sent;
            }).toArray(CompletableFuture[]::new));
        }

        static void writeIdempotently() throws Exception {
            String name = "java-idempotent";
            try (var producer = producer(user.token)) {
                for (long number = 1; !isDraining; number++) {
                    long begin = System.nanoTime();
                    sendRound(producer, name, Long.toString(number)).whenComplete((nothing, error) -> {
                        noteWait(name, begin);
                        if (error == null) RECORDS.get(name).addAndGet(PARTITIONS);
                        else fail(name, error);
                    });
                    pause();
                }
            }
        }

        static void writeTransactions() throws Exception {
            String name = "java-transactional";
            try (var producer = producer(user.password, "transactional.id", "shop." + name)) {
                producer.initTransactions();
                for (long round = 1, number = 1; !isDraining; round++) {
                    long begin = System.nanoTime();
                    producer.beginTransaction();
                    if (round % 4 == 0) {
                        sendRound(producer, name, "aborted").get();
                        producer.abortTransaction();
                    } else {
                        sendRound(producer, name, Long.toString(number++));
                        producer.commitTransaction();
                        RECORDS.get(name).addAndGet(PARTITIONS);
                    }
                    noteWait(name, begin);
                    pause();
                }
            }
        }

        static void readInGroup(String name, String protocol, String topic) {
            var consumer = consumer(user.password, "group.id", "shop." + name, "group.protocol", protocol, "fetch.min.bytes", 10_000, "fetch.max.wait.ms", 1_500);
            consumer.subscribe(List.of(topic));
            Map<String, Long> counts = new HashMap<>();
            while (true) {
                var records = consumer.poll(POLL);
                for (var record : records) {
                    long expected = counts.merge(record.key(), 1L, Long::sum);
                    if (!record.value().equals(Long.toString(expected))) throw new IllegalStateException("expected " + expected + ", but read " + record);
                }
                if (!records.isEmpty()) consumer.commitSync();
                RECORDS.get(name).addAndGet(records.count());
            }
        }

        /** A new leader delivers unacknowledged records again, so this consumer counts distinct records. */
        static void readShared() {
            var consumer = shareConsumer(user.password, "group.id", "shop.share", "fetch.min.bytes", 10_000, "fetch.max.wait.ms", 1_500);
            consumer.subscribe(List.of(ORDERS));
            Set<String> seen = new HashSet<>();
            while (true) {
                for (var record : consumer.poll(POLL)) {
                    if (record.value().equals("aborted")) throw new IllegalStateException("read " + record);
                    seen.add(record.key() + " " + record.value());
                }
                RECORDS.get("java-share").set(seen.size());
            }
        }

        /** Writes the running count of each key, exactly once. The counts therefore have the same values as the orders. */
        static void countWithStreams() {
            var builder = new StreamsBuilder();
            builder.<String, String>stream(ORDERS).groupBy((key, value) -> key).count().toStream().mapValues(count -> count.toString()).to(COUNTS);
            var streams = new KafkaStreams(builder.build(), new StreamsConfig(settings(user.password,
                "application.id", "shop.streams", "group.protocol", "streams", "processing.guarantee", "exactly_once_v2", "state.dir", "streams",
                "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class, "default.dsl.store", "in_memory",
                "statestore.cache.max.bytes", 0, "commit.interval.ms", 1_000, "poll.ms", 500,
                "fetch.min.bytes", 10_000, "fetch.max.wait.ms", 1_500, "transaction.timeout.ms", 60_000)));
            streams.setUncaughtExceptionHandler(error -> {
                fail("Kafka Streams", error);
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
        }
    }

    /** State of every kind that no client changes during a move. All its names start with `name`. */
    static class State {
        static final Map<String, State> ALL = new TreeMap<>();
        final Map<String, Producer<String, String>> open = new TreeMap<>();
        final String name;
        final User user;

        /** `address` is an IP address for a quota and an ACL. */
        State(String name, String address) throws Exception {
            this.name = name;
            user = User.create(name, name + ".");
            admin.createTopics(List.of(
                topic(name + ".created", 3, Map.of("retention.ms", "-1", "index.interval.bytes", "1")),
                topic(name + ".appended", 1, Map.of("message.timestamp.type", "LogAppendTime", "compression.type", "gzip")),
                topic(name + ".compacted", 1, Map.of("cleanup.policy", "compact", "segment.ms", "1000", "min.cleanable.dirty.ratio", "0.01")),
                topic(name + ".payments", 3, Map.of()), topic(name + ".queue", 1, Map.of()))).all().get();
            restrict(address);
            configure(ConfigResource.Type.GROUP, name + ".share", Map.of("share.auto.offset.reset", "earliest", "share.record.lock.duration.ms", "60000"));
            configure(ConfigResource.Type.GROUP, name + ".consumer", Map.of("consumer.session.timeout.ms", "50000"));
            configure(ConfigResource.Type.CLIENT_METRICS, name, Map.of("metrics", "org.apache.kafka.", "interval.ms", "60000", "match", "client_id=" + name));
            configure(ConfigResource.Type.BROKER, "", Map.of("message.max.bytes", Integer.toString(2_000_000 + ALL.size())));
            waitForBrokers();
            writeRecords();
            for (String protocol : List.of("classic", "consumer")) commitOffsets(protocol);
            acknowledge();
            for (String fate : List.of("committed", "aborted", "fenced")) begin(fate);
        }

        void restrict(String address) throws Exception {
            var rate = new ClientQuotaAlteration.Op("connection_creation_rate", 77.0);
            admin.alterClientQuotas(List.of(new ClientQuotaAlteration(new ClientQuotaEntity(Map.of("ip", address)), List.of(rate)))).all().get();
            var topic = new ResourcePattern(ResourceType.TOPIC, name + ".created", PatternType.LITERAL);
            var denials = Stream.of("*", address).map(host -> new AccessControlEntry("User:" + name, host, AclOperation.DELETE, AclPermissionType.DENY));
            admin.createAcls(denials.map(denial -> new AclBinding(topic, denial)).toList()).all().get();
        }

        void writeRecords() throws Exception {
            try (var producer = producer(user.token, "compression.type", "lz4", "linger.ms", 100)) {
                for (int round = 0; round < 3; round++) {
                    List<Future<RecordMetadata>> sent = new ArrayList<>();
                    for (int number = round * 12; number < round * 12 + 12; number++) {
                        // The timestamps are out of order, and far enough apart that each round starts a segment of the compacted topic.
                        long time = 1_700_000_000_000L + round * 30_000 + number * 7 % 11 * 2_000;
                        String key = "key-" + number % 7, value = "value-" + number;
                        var created = new ProducerRecord<>(name + ".created", number % 3, time, key, value);
                        created.headers().add("round", Integer.toString(round).getBytes(UTF_8));
                        sent.add(producer.send(created));
                        sent.add(producer.send(new ProducerRecord<>(name + ".appended", 0, time, null, value)));
                        sent.add(producer.send(new ProducerRecord<>(name + ".compacted", 0, time, key, number == 30 ? null : value)));
                        if (number < 6) sent.add(producer.send(new ProducerRecord<>(name + ".queue", "job-" + number)));
                    }
                    for (var future : sent) future.get();
                }
            }
            admin.deleteRecords(Map.of(new TopicPartition(name + ".created", 1), RecordsToDelete.beforeOffset(5))).all().get();
        }

        void commitOffsets(String protocol) {
            try (var consumer = consumer(user.password, "group.id", name + "." + protocol, "group.protocol", protocol)) {
                consumer.subscribe(List.of(name + ".created"));
                while (consumer.assignment().size() < 3) consumer.poll(Duration.ofMillis(50));
                consumer.commitSync(consumer.assignment().stream().collect(Collectors.toMap(
                    partition -> partition, partition -> new OffsetAndMetadata(6 + partition.partition(), Optional.of(0), "by " + protocol))));
            }
        }

        /** Leaves only the record at offset 2 in the queue. The later records have their own states. */
        void acknowledge() {
            try (var consumer = shareConsumer(user.password, "group.id", name + ".share", "share.acknowledgement.mode", "explicit")) {
                consumer.subscribe(List.of(name + ".queue"));
                ConsumerRecords<String, String> records;
                do records = consumer.poll(POLL); while (records.isEmpty());
                if (records.count() != 6) throw new IllegalStateException("the queue has " + records.count() + " records");
                var types = Map.of(2L, AcknowledgeType.RELEASE, 4L, AcknowledgeType.REJECT);
                for (var record : records) consumer.acknowledge(record, types.getOrDefault(record.offset(), AcknowledgeType.ACCEPT));
                consumer.commitSync().values().forEach(error -> error.ifPresent(cause -> { throw cause; }));
            }
        }

        Producer<String, String> transactional(String id) {
            var producer = producer(user.password, "transactional.id", name + "." + id, "transaction.timeout.ms", 900_000);
            producer.initTransactions();
            return producer;
        }

        /** Opens a transaction with records and with an offset. */
        void begin(String fate) throws Exception {
            var producer = transactional(fate);
            producer.beginTransaction();
            pay(producer, fate + " before");
            var offset = Map.of(new TopicPartition(name + ".created", open.size()), new OffsetAndMetadata(9, fate));
            producer.sendOffsetsToTransaction(offset, new ConsumerGroupMetadata(name + ".payer"));
            open.put(fate, producer);
        }

        void pay(Producer<String, String> producer, String value) throws Exception {
            var sent = IntStream.range(0, 3).mapToObj(partition -> producer.send(new ProducerRecord<>(name + ".payments", partition, null, value))).toList();
            for (var future : sent) future.get();
        }

        /** Uses the state after a move, and returns the observations. */
        Object resume() throws Exception {
            Map<String, Object> seen = new TreeMap<>();
            pay(open.get("committed"), "committed after");
            open.get("committed").commitTransaction();
            open.get("aborted").abortTransaction();
            transactional("fenced").close();
            seen.put("commit of the fenced producer", outcome(open.get("fenced")::commitTransaction));
            open.values().forEach(producer -> producer.close(Duration.ZERO));
            transactional("new").close();
            seen.put("new producer id", admin.describeTransactions(List.of(name + ".new")).all().get().get(name + ".new").producerId());
            seen.put("payments", payments());
            var offsets = admin.listConsumerGroupOffsets(name + ".payer", new ListConsumerGroupOffsetsOptions().requireStable(true));
            seen.put("offsets", offsets.partitionsToOffsetAndMetadata().get().values().stream().map(OffsetAndMetadata::metadata).toList());
            seen.put("queue", queue());
            for (var login : Map.of("password", user.password, "token", user.token, "wrong password", login(name, "wrong", false)).entrySet()) {
                try (var client = Admin.create(settings(login.getValue()))) {
                    seen.put("deletion with " + login.getKey(), outcome(() -> client.deleteTopics(List.of(name + ".created")).all().get()));
                }
            }
            return seen;
        }

        List<String> payments() throws Exception {
            var partitions = Inventory.partitions(name + ".payments");
            while (!Inventory.offsets(partitions, OffsetSpec.latest(), IsolationLevel.READ_COMMITTED)
                .equals(Inventory.offsets(partitions, OffsetSpec.latest(), IsolationLevel.READ_UNCOMMITTED))) Thread.sleep(50);
            return Inventory.read(partitions).stream().map(ConsumerRecord::value).sorted().toList();
        }

        List<String> queue() {
            try (var consumer = shareConsumer(user.token, "group.id", name + ".share")) {
                consumer.subscribe(List.of(name + ".queue"));
                List<String> jobs = new ArrayList<>();
                while (jobs.isEmpty()) consumer.poll(POLL).forEach(record -> jobs.add(record.value() + ", delivery " + record.deliveryCount().orElseThrow()));
                consumer.commitSync();
                return jobs;
            }
        }

        static String outcome(Action action) {
            try {
                action.run();
                return "success";
            } catch (Exception error) {
                return (error instanceof ExecutionException ? error.getCause() : error).getClass().getSimpleName();
            }
        }
    }

    /** Everything that clients can see and that the load does not change, as texts by name. */
    static class Inventory {
        final Map<String, String> items = new TreeMap<>();

        static Map<String, String> take() throws Exception {
            var inventory = new Inventory();
            inventory.addCluster();
            inventory.addSecurity();
            inventory.addSettings();
            inventory.addGroups();
            for (String name : State.ALL.keySet()) {
                inventory.addRecords(name);
                inventory.addTransactions(name);
            }
            return inventory.items;
        }

        void add(String kind, Object key, Object... values) {
            items.put(kind + " " + key, Arrays.deepToString(values));
        }

        static <T> List<String> sorted(Collection<T> values, Function<T, Object> text) {
            return values.stream().map(value -> text.apply(value).toString()).sorted().toList();
        }

        void addCluster() throws Exception {
            var cluster = admin.describeCluster();
            add("cluster", "id", cluster.clusterId().get());
            cluster.nodes().get().forEach(node -> add("broker", node.id(), node.host(), node.port(), node.rack()));
            admin.describeFeatures().featureMetadata().get().finalizedFeatures().forEach((name, range) -> add("feature", name, range.maxVersionLevel()));
            var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
            admin.describeTopics(names).allTopicNames().get().forEach((name, topic) -> add("topic", name, topic.topicId(), topic.isInternal(),
                topic.partitions().stream().map(partition -> partition.replicas().stream().map(Node::id).toList()).toList()));
        }

        void addSecurity() throws Exception {
            admin.describeAcls(AclBindingFilter.ANY).values().get().forEach(acl -> add("acl", acl));
            admin.describeUserScramCredentials().all().get().forEach((user, found) -> add("credentials", user, sorted(found.credentialInfos(), info -> info)));
            admin.describeDelegationToken().delegationTokens().get().forEach(
                token -> add("token", token.tokenInfo().tokenId(), token.tokenInfo(), token.hmacAsBase64String()));
            admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().forEach(
                (entity, rates) -> add("quota", new TreeMap<>(entity.entries()), new TreeMap<>(rates)));
        }

        void addSettings() throws Exception {
            List<ConfigResource> resources = new ArrayList<>(List.of(new ConfigResource(ConfigResource.Type.BROKER, "")));
            var types = Set.of(ConfigResource.Type.TOPIC, ConfigResource.Type.BROKER, ConfigResource.Type.GROUP, ConfigResource.Type.CLIENT_METRICS);
            resources.addAll(admin.listConfigResources(types, new ListConfigResourcesOptions()).all().get());
            admin.describeConfigs(resources).all().get().forEach((resource, config) -> config.entries().stream()
                .filter(entry -> entry.source().name().startsWith("DYNAMIC"))
                .forEach(entry -> add("setting", resource.type() + " " + resource.name() + " " + entry.name(), entry.value(), entry.source(), entry.isSensitive())));
        }

        /** The groups of the load must keep their members, and the other groups their offsets. */
        void addGroups() throws Exception {
            for (var group : admin.listGroups().all().get()) {
                String id = group.groupId();
                GroupType type = group.type().orElseThrow();
                add("group", id, type, group.protocol(), group.groupState(), members(id, type));
                if (id.startsWith("shop.")) continue;
                if (type == GroupType.SHARE) {
                    admin.listShareGroupOffsets(Map.of(id, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(id).get().forEach(
                        (partition, info) -> add("share-offset", id + " " + partition, info.startOffset(), info.lag()));
                } else {
                    admin.listConsumerGroupOffsets(id).partitionsToOffsetAndMetadata().get().forEach((partition, offset) -> add("offset", id + " " + partition, offset));
                }
            }
        }

        static List<String> members(String id, GroupType type) throws Exception {
            return switch (type) {
                case SHARE -> sorted(admin.describeShareGroups(List.of(id)).all().get().get(id).members(),
                    member -> List.of(member.consumerId(), member.clientId(), member.host(), sorted(member.assignment().topicPartitions(), it -> it)));
                case STREAMS -> {
                    var group = admin.describeStreamsGroups(List.of(id)).all().get().get(id);
                    var members = sorted(group.members(), member -> List.of(member.memberId(), member.processId(), member.clientHost(),
                        sorted(member.assignment().activeTasks(), tasks -> tasks.subtopologyId() + new TreeSet<>(tasks.partitions()))));
                    yield Stream.concat(members.stream(), sorted(group.subtopologies(), it -> it).stream()).toList();
                }
                default -> sorted(admin.describeConsumerGroups(List.of(id)).all().get().get(id).members(),
                    member -> List.of(member.consumerId(), member.clientId(), member.host(), sorted(member.assignment().topicPartitions(), it -> it)));
            };
        }

        void addTransactions(String name) throws Exception {
            var ids = admin.listTransactions().all().get().stream().map(TransactionListing::transactionalId).filter(id -> id.startsWith(name + ".")).toList();
            admin.describeTransactions(ids).all().get().forEach((id, found) -> add("transaction", id, found.producerId(), found.producerEpoch(),
                found.state(), found.transactionTimeoutMs(), found.transactionStartTimeMs(), sorted(found.topicPartitions(), it -> it)));
            admin.describeProducers(partitions(name + ".payments")).all().get().forEach(
                (partition, state) -> add("producers", partition, sorted(state.activeProducers(), it -> it)));
        }

        /** Only the last record of a key counts in a compacted topic, because each replica compacts at its own time. */
        void addRecords(String name) throws Exception {
            var plain = partitions(name + ".created", name + ".appended", name + ".payments");
            var records = read(plain);
            for (var record : records) add("record", record.topic() + "-" + record.partition() + " " + record.offset(), text(record));
            Map<String, ConsumerRecord<String, String>> last = new HashMap<>();
            read(partitions(name + ".compacted")).forEach(record -> last.put(record.key(), record));
            last.forEach((key, record) -> add("compacted", name + " " + key, record.offset(), text(record)));
            Map<String, OffsetSpec> searches = new HashMap<>(Map.of("earliest", OffsetSpec.earliest(), "latest", OffsetSpec.latest(), "newest", OffsetSpec.maxTimestamp()));
            records.stream().filter(record -> record.offset() == 7).forEach(record -> searches.put("at " + record.timestamp(), OffsetSpec.forTimestamp(record.timestamp())));
            for (var search : searches.entrySet()) {
                offsets(plain, search.getValue(), IsolationLevel.READ_COMMITTED).forEach((partition, found) -> add("search", partition + " " + search.getKey(), found));
            }
        }

        static Object text(ConsumerRecord<String, String> record) {
            return Arrays.asList(record.timestampType(), record.timestamp(), record.leaderEpoch(), record.key(), record.value(), record.headers());
        }

        static List<TopicPartition> partitions(String... topics) throws Exception {
            return admin.describeTopics(List.of(topics)).allTopicNames().get().values().stream()
                .flatMap(topic -> topic.partitions().stream().map(row -> new TopicPartition(topic.name(), row.partition()))).toList();
        }

        /** Returns the offset and the timestamp for each partition. */
        static Map<TopicPartition, List<Long>> offsets(List<TopicPartition> partitions, OffsetSpec search, IsolationLevel isolation) throws Exception {
            var found = admin.listOffsets(partitions.stream().collect(Collectors.toMap(it -> it, it -> search)), new ListOffsetsOptions(isolation)).all().get();
            return partitions.stream().collect(Collectors.toMap(it -> it, it -> List.of(found.get(it).offset(), found.get(it).timestamp())));
        }

        static Consumer<String, String> reader;

        static List<ConsumerRecord<String, String>> read(List<TopicPartition> partitions) {
            if (reader == null) reader = consumer(Map.of(), "fetch.max.wait.ms", 20);
            reader.assign(partitions);
            reader.seekToBeginning(partitions);
            var ends = reader.endOffsets(partitions);
            List<ConsumerRecord<String, String>> records = new ArrayList<>();
            while (partitions.stream().anyMatch(partition -> reader.position(partition) < ends.get(partition))) reader.poll(Duration.ofMillis(50)).forEach(records::add);
            reader.unsubscribe();
            return records;
        }
    }
}
