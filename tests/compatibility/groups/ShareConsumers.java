import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.serialization.*;

/** Runs scenarios with KafkaShareConsumer at the same time. Prints a line for each: its name, and "ok" or the failure. */
public class ShareConsumers {
    static String bootstrap;
    static Admin admin;

    interface Body { void run(Scenario scenario) throws Exception; }

    /** A topic and a group with the same name. */
    record Scenario(String name) {
        void prepare(int partitions, String... settings) throws Exception {
            admin.createTopics(List.of(new NewTopic(name, partitions, (short) 1))).all().get();
            var changes = Stream.concat(Stream.of("share.auto.offset.reset=earliest"), Stream.of(settings)).map(text -> text.split("="))
                .map(pair -> new AlterConfigOp(new ConfigEntry(pair[0], pair[1]), AlterConfigOp.OpType.SET)).toList();
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), changes)).all().get();
        }

        KafkaProducer<String, String> producer(String... settings) {
            return new KafkaProducer<>(properties(settings), new StringSerializer(), new StringSerializer());
        }

        /** Writes the numbers from 0 on. A few of them form a single batch. */
        void produce(int count) {
            try (var producer = producer("linger.ms=10000", "batch.size=1000", "enable.idempotence=false")) {
                for (int number = 0; number < count; number++) producer.send(new ProducerRecord<>(name, "" + number));
            }
        }

        KafkaShareConsumer<String, String> consumer(String... settings) {
            var properties = properties(settings);
            properties.put("group.id", name);
            var consumer = new KafkaShareConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(name));
            return consumer;
        }
    }

    static final String EXPLICIT = "share.acknowledgement.mode=explicit";

    static Map<String, Object> properties(String... settings) {
        var properties = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap));
        for (var setting : settings) properties.put(setting.split("=")[0], setting.split("=")[1]);
        return properties;
    }

    static List<ConsumerRecord<String, String>> next(ShareConsumer<String, String> consumer) {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        for (int polls = 0; records.isEmpty(); polls++) {
            if (polls == 300) throw new AssertionError("no records for a minute");
            consumer.poll(Duration.ofMillis(200)).forEach(records::add);
        }
        return records;
    }

    /** Checks the values and delivery counts, in the form "value/count value/count". */
    static List<ConsumerRecord<String, String>> expect(ShareConsumer<String, String> consumer, String expected) {
        var records = next(consumer);
        same(expected, records.stream().map(record -> record.value() + "/" + record.deliveryCount().get()).collect(Collectors.joining(" ")));
        return records;
    }

    static void same(Object expected, Object found) {
        if (!expected.equals(found)) throw new AssertionError("expected " + expected + ", found " + found);
    }

    static void commit(ShareConsumer<String, String> consumer) {
        consumer.commitSync().values().forEach(error -> same(Optional.empty(), error));
    }

    static void implicit(Scenario scenario) throws Exception {
        int count = 5000;
        scenario.prepare(2, "share.partition.max.record.locks=200");
        scenario.produce(count);
        var values = new ConcurrentLinkedQueue<String>();
        Callable<Void> member = () -> {
            try (var consumer = scenario.consumer("max.poll.records=50")) {
                for (int polls = 0; values.size() < count && polls < 1000; polls++) {
                    consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
                }
                commit(consumer);
            }
            return null;
        };
        for (var result : Executors.newCachedThreadPool().invokeAll(List.of(member, member, member))) result.get();
        same(List.of(count, count), List.of(values.size(), new HashSet<>(values).size()));
    }

    static void explicit(Scenario scenario) throws Exception {
        scenario.prepare(1);
        scenario.produce(4);
        try (var consumer = scenario.consumer(EXPLICIT)) {
            var types = List.of(AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT, AcknowledgeType.RELEASE);
            expect(consumer, "0/1 1/1 2/1 3/1").forEach(record -> consumer.acknowledge(record, types.get((int) record.offset())));
            commit(consumer);
            consumer.acknowledge(expect(consumer, "1/2 3/2").get(0));
        }
        try (var consumer = scenario.consumer()) {
            expect(consumer, "3/3");
        }
    }

    static void recordLimit(Scenario scenario) throws Exception {
        scenario.prepare(1);
        scenario.produce(5);
        try (var consumer = scenario.consumer("share.acquire.mode=record_limit", "max.poll.records=2")) {
            for (var expected : List.of("0/1 1/1", "2/1 3/1", "4/1")) expect(consumer, expected);
        }
    }

    /** The first record stays locked while the lock of the second one expires. */
    static void renew(Scenario scenario) throws Exception {
        scenario.prepare(1, "share.record.lock.duration.ms=3000");
        scenario.produce(1);
        try (var slow = scenario.consumer(EXPLICIT); var stuck = scenario.consumer(EXPLICIT); var other = scenario.consumer()) {
            var job = expect(slow, "0/1").get(0);
            scenario.produce(1);
            ConsumerRecord<String, String> abandoned = null;
            var received = new ArrayList<Long>();
            for (int round = 0; received.isEmpty() && round < 300; round++) {
                slow.acknowledge(job, AcknowledgeType.RENEW);
                commit(slow);
                job = expect(slow, "0/1").get(0);
                if (abandoned != null) other.poll(Duration.ofMillis(200)).forEach(record -> received.add(record.offset()));
                else for (var record : stuck.poll(Duration.ofMillis(200))) abandoned = record;
            }
            same(List.of(1L), received);
            slow.acknowledge(job);
            commit(slow);
            stuck.acknowledge(abandoned);
            same(InvalidRecordStateException.class, stuck.commitSync().values().iterator().next().get().getClass());
        }
    }

    static void transactions(Scenario scenario) throws Exception {
        scenario.prepare(1, "share.isolation.level=read_committed");
        try (var producer = scenario.producer("transactional.id=writer"); var consumer = scenario.consumer()) {
            producer.initTransactions();
            for (var value : List.of("aborted", "first", "aborted", "second")) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(scenario.name(), value)).get();
                if (value.equals("aborted")) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    expect(consumer, value + "/1");
                }
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        admin = Admin.create(properties());
        Map<String, Body> bodies = Map.of("implicit", ShareConsumers::implicit, "explicit", ShareConsumers::explicit,
            "record-limit", ShareConsumers::recordLimit, "renew", ShareConsumers::renew, "transactions", ShareConsumers::transactions);
        var results = new TreeMap<String, Future<?>>();
        var threads = Executors.newCachedThreadPool();
        bodies.forEach((name, body) -> results.put(name, threads.submit(() -> { body.run(new Scenario(name)); return null; })));
        for (var result : results.entrySet()) {
            try {
                result.getValue().get();
                System.out.println(result.getKey() + " ok");
            } catch (ExecutionException failure) {
                System.out.println(result.getKey() + " " + failure.getCause());
            }
        }
        System.exit(0);
    }
}
