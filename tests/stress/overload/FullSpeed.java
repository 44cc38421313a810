import java.util.Arrays;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** FullSpeed BOOTSTRAP TOPIC SECONDS: sends records with the Java client's default settings, as fast as possible. Prints the result as JSON. */
public class FullSpeed {
    static final int RECORD_BYTES = 1_000;

    /** Milliseconds until each answer. Only the client's thread changes these fields until it has ended. */
    static int[] waits = new int[1 << 20];
    static int answers;
    static final TreeMap<String, Integer> errors = new TreeMap<>();

    public static void main(String[] arguments) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("key.serializer", ByteArraySerializer.class);
        settings.put("value.serializer", ByteArraySerializer.class);
        byte[] value = new byte[RECORD_BYTES];
        ThreadLocalRandom.current().nextBytes(value);
        long start;
        try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(settings)) {
            producer.partitionsFor(arguments[1]); // connects first
            start = System.nanoTime();
            long end = start + Long.parseLong(arguments[2]) * 1_000_000_000;
            while (System.nanoTime() < end) {
                long begin = System.nanoTime();
                producer.send(new ProducerRecord<>(arguments[1], value), (taken, failure) -> note(begin, failure));
            }
            producer.flush();
            noteRetries(producer);
        }
        print((System.nanoTime() - start) / 1e9);
    }

    static synchronized void note(long begin, Exception failure) {
        if (failure != null) {
            errors.merge(failure.getClass().getSimpleName(), 1, Integer::sum);
            return;
        }
        if (answers == waits.length) {
            waits = Arrays.copyOf(waits, answers * 2);
        }
        waits[answers++] = (int) ((System.nanoTime() - begin) / 1_000_000);
    }

    /** The client repeats requests that time out, and reports only the last failure. */
    static synchronized void noteRetries(KafkaProducer<?, ?> producer) {
        producer.metrics().forEach((name, metric) -> {
            int value = metric.metricValue() instanceof Double number ? number.intValue() : 0;
            if (name.name().equals("record-retry-total") && name.group().equals("producer-metrics") && value > 0) {
                errors.put("retries", value);
            }
        });
    }

    static synchronized void print(double seconds) {
        Arrays.sort(waits, 0, answers);
        StringBuilder counts = new StringBuilder();
        errors.forEach((name, count) -> counts.append(counts.isEmpty() ? "" : ", ").append("\"%s\": %d".formatted(name, count)));
        System.out.printf("{\"bytes\": %d, \"seconds\": %.1f, \"errors\": {%s}, \"p50\": %d, \"p99\": %d, \"max\": %d}%n",
            (long) answers * RECORD_BYTES, seconds, counts, at(50), at(99), at(100));
    }

    static int at(int percent) {
        return answers == 0 ? 0 : waits[Math.min(answers - 1, (int) ((long) answers * percent / 100))];
    }
}
