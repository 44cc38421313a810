import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka's Java client: Load write BOOTSTRAP WRITER RATE, or Load read BOOTSTRAP. load.py describes the records. */
public class Load {
    static final String[] TOPICS = {"soak-kept", "soak-short"};
    static final int PARTITIONS = 3;
    static final int[] BYTES = {10, 300, 900, 40, 1_500, 100, 5_000};

    static final PrintStream OUT = new PrintStream(System.out, false, StandardCharsets.UTF_8);
    static final Properties OVERRIDES = new Properties();
    static volatile boolean running = true;
    static volatile boolean failed;

    public static void main(String[] arguments) throws Exception {
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> end(main)));
        Arrays.stream(arguments).map(word -> word.split("=", 2)).filter(pair -> pair.length == 2).forEach(pair -> OVERRIDES.put(pair[0], pair[1]));
        if (arguments[0].equals("write")) {
            write(arguments[1], arguments[2], Integer.parseInt(arguments[3]));
        } else {
            read(arguments[1]);
        }
        OUT.flush();
        Runtime.getRuntime().halt(failed ? 1 : 0);
    }

    /** Delays the exit after SIGTERM until the loop has ended. */
    static void end(Thread main) {
        running = false;
        try {
            main.join();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    static Properties settings(Object... pairs) {
        Properties settings = new Properties();
        for (int at = 0; at < pairs.length; at += 2) {
            settings.put(pairs[at], pairs[at + 1]);
        }
        settings.putAll(OVERRIDES);
        return settings;
    }

    static byte[] value(String writer, int number) {
        String filling = "%07d".formatted(number).repeat(BYTES[number % BYTES.length] / 7);
        return (writer + " " + number + " " + filling).getBytes(StandardCharsets.UTF_8);
    }

    static void write(String bootstrap, String writer, int rate) throws InterruptedException {
        Properties settings = settings("bootstrap.servers", bootstrap, "enable.idempotence", true, "compression.type", "lz4", "linger.ms", 5,
            "delivery.timeout.ms", 300_000, "key.serializer", ByteArraySerializer.class, "value.serializer", ByteArraySerializer.class);
        try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(settings)) {
            long begin = System.nanoTime();
            int number = 0;
            while (running && !failed) {
                for (long due = (System.nanoTime() - begin) * rate / 1_000_000_000; number < due; number++) {
                    send(producer, writer, number);
                }
                OUT.flush();
                Thread.sleep(50);
            }
        }
    }

    static void send(KafkaProducer<byte[], byte[]> producer, String writer, int number) {
        int place = number % (TOPICS.length * PARTITIONS);
        byte[] key = Integer.toString(number).getBytes(StandardCharsets.UTF_8);
        producer.send(new ProducerRecord<>(TOPICS[place / PARTITIONS], place % PARTITIONS, key, value(writer, number)), (taken, failure) -> {
            if (failure != null) {
                System.err.println("the broker did not accept record " + number + ": " + failure);
                failed = true;
                return;
            }
            OUT.println(taken.topic() + " " + taken.partition() + " " + taken.offset() + " " + number);
        });
    }

    static void read(String bootstrap) {
        Properties settings = settings("bootstrap.servers", bootstrap, "group.id", "soak", "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "session.timeout.ms", 6_000, "heartbeat.interval.ms", 1_000,
            "key.deserializer", ByteArrayDeserializer.class, "value.deserializer", ByteArrayDeserializer.class);
        if ("consumer".equals(settings.get("group.protocol"))) { // the coordinator sets these times
            settings.keySet().removeAll(List.of("session.timeout.ms", "heartbeat.interval.ms"));
        }
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(settings)) {
            consumer.subscribe(List.of(TOPICS), new Rebalances());
            while (running) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(Duration.ofMillis(200));
                records.forEach(Load::handle);
                OUT.flush();
                commit(consumer);
            }
        }
    }

    /** Prints each new assignment. */
    static class Rebalances implements ConsumerRebalanceListener {
        public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}

        public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
            OUT.println("assigned");
        }
    }

    static void handle(ConsumerRecord<byte[], byte[]> record) {
        String[] name = new String(record.value(), StandardCharsets.UTF_8).split(" ", 3);
        OUT.println(record.topic() + " " + record.partition() + " " + record.offset() + " " + name[0] + " " + name[1]);
    }

    /** Commits the offsets. If this fails, during a restart or a rebalance, the next commit includes them. */
    static void commit(KafkaConsumer<byte[], byte[]> consumer) {
        try {
            consumer.commitSync();
        } catch (KafkaException failure) {
            OUT.println("error commit failed: " + failure);
        }
    }
}
