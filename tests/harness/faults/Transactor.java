import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Transactions of Kafka's Java client. transactor.py describes the roles. Each name or transactional id at the end gets a thread. */
public class Transactor {
    static final int PARTITIONS = 3;
    static final Duration POLL = Duration.ofMillis(50);
    static final Random DICE = new Random();
    static volatile boolean running = true;
    static String bootstrap;

    public static void main(String[] words) {
        bootstrap = words[1];
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        boolean mixes = words[0].equals("mix");
        List<Thread> threads = Arrays.stream(words).skip(mixes ? 5 : 4)
            .map(name -> new Thread(mixes ? new Mix(words[2], Path.of(words[3]), Long.parseLong(words[4]), name) : new Relay(words[2], words[3], name)))
            .toList();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> end(threads)));
        threads.forEach(Thread::start);
    }

    /** Lets the threads finish their transactions after SIGTERM. */
    static void end(List<Thread> threads) {
        running = false;
        try {
            for (Thread thread : threads) {
                thread.join();
            }
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
        Runtime.getRuntime().halt(0);
    }

    static Map<String, Object> settings(Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(more);
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "request.timeout.ms", 2_000, "metadata.max.age.ms", 1_000));
        for (String line : System.getenv().getOrDefault("CLIENT_SETTINGS", "").lines().toList()) {
            String[] pair = line.split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        return settings;
    }

    static KafkaProducer<String, String> newProducer(String transactionalId) {
        Map<String, Object> more = Map.of("transactional.id", transactionalId, "transaction.timeout.ms", 8_000, "max.block.ms", 20_000);
        return new KafkaProducer<>(settings(more), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> newConsumer(String group) {
        Map<String, Object> more = Map.of("group.id", group, "isolation.level", "read_committed", "enable.auto.commit", false,
            "auto.offset.reset", "earliest", "session.timeout.ms", 3_000, "heartbeat.interval.ms", 300);
        return new KafkaConsumer<>(settings(more), new StringDeserializer(), new StringDeserializer());
    }

    static class Mix implements Runnable {
        final List<TopicPartition> partitions;
        final Path stopFile;
        final Duration pause;
        final String name;
        final KafkaConsumer<String, String> consumer;
        KafkaProducer<String, String> producer;
        int number;

        Mix(String topics, Path stopFile, long pauseMs, String name) {
            pause = Duration.ofMillis(pauseMs);
            this.stopFile = stopFile;
            this.name = name;
            partitions = Arrays.stream(topics.split(","))
                .flatMap(topic -> IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(topic, index))).toList();
            consumer = newConsumer(name);
            consumer.assign(partitions);
        }

        void say(Object... words) {
            System.out.println(name + " " + Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" ")));
        }

        public void run() {
            while (running && !Files.exists(stopFile)) {
                transact();
            }
            say("stopped");
            while (running) {
                poll();
            }
        }

        void transact() {
            int first = number;
            String outcome = "aborted";
            long commitTime = 0;
            try {
                beginAndFill();
                LockSupport.parkNanos(pause.toNanos());
                double choice = DICE.nextDouble();
                if (choice < 0.75) {
                    outcome = "unknown";
                    commitTime = System.nanoTime();
                    producer.commitTransaction();
                    outcome = "committed";
                } else if (choice < 0.98) {
                    producer.abortTransaction();
                } else {
                    dropProducer();
                }
            } catch (KafkaException failure) {
                recover(failure);
            }
            say("ended", outcome, first, number, commitTime);
        }

        void beginAndFill() {
            if (producer == null) {
                producer = newProducer(name);
                producer.initTransactions();
            }
            producer.beginTransaction();
            for (int steps = DICE.nextInt(1, 9); steps > 0; steps--) {
                if (DICE.nextBoolean()) {
                    send(partitions.get(DICE.nextInt(partitions.size())), number++);
                } else {
                    poll();
                }
            }
        }

        /** Aborts as the client's documentation recommends. Replaces the producer if that fails too. */
        void recover(Throwable failure) {
            failure.printStackTrace();
            say("failed", (failure.getCause() == null ? failure : failure.getCause()).getClass().getSimpleName());
            try {
                producer.abortTransaction();
            } catch (KafkaException | IllegalStateException fatal) {
                dropProducer();
            }
        }

        /** Leaves the transaction open. */
        void dropProducer() {
            producer.close(Duration.ZERO);
            producer = null;
        }

        void send(TopicPartition partition, int sent) {
            producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), null, name + " " + sent), (result, failure) -> {
                if (failure == null) {
                    say("sent", partition, result.hasOffset() ? result.offset() : "None", sent);
                }
            });
        }

        /** Takes a constant time, which limits the size of the history. */
        void poll() {
            long end = System.nanoTime() + POLL.toNanos();
            consumer.poll(POLL).forEach(record ->
                say("polled", record.topic() + "-" + record.partition(), record.offset(), record.value(), System.nanoTime()));
            LockSupport.parkNanos(end - System.nanoTime());
        }
    }

    record Relay(String source, String target, String transactionalId) implements Runnable {
        /** After an error, new clients continue at the committed offsets. */
        public void run() {
            while (running) {
                KafkaProducer<String, String> producer = newProducer(transactionalId);
                try (KafkaConsumer<String, String> consumer = newConsumer(source)) {
                    producer.initTransactions();
                    consumer.subscribe(List.of(source));
                    while (running) {
                        copy(consumer, producer);
                    }
                } catch (KafkaException failure) {
                    failure.printStackTrace();
                }
                producer.close(Duration.ZERO);
            }
        }

        void copy(KafkaConsumer<String, String> consumer, KafkaProducer<String, String> producer) {
            ConsumerRecords<String, String> records = consumer.poll(POLL);
            if (records.isEmpty()) {
                return;
            }
            producer.beginTransaction();
            records.forEach(record -> producer.send(new ProducerRecord<>(target, record.key(), record.value())));
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
            System.out.println("committed");
        }
    }
}
