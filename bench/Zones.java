import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.BitSet;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of one zone for zones.py: a producer at a steady rate, and a consumer of the records of all zones.
 *
 * <p>Prints "ready", and starts after a line of input. At the end, it prints the numbers of failed and of unread records.
 */
public class Zones {
    static final int KEY_BYTES = 4;
    static final int RECORD_BYTES = 1000;
    static final long SILENCE_NANOS_MAX = Duration.ofSeconds(90).toNanos();

    /** Takes TOPIC FIRST COUNT TOTAL PER_SECOND HAS_KEYS, and then the settings of both clients as NAME=VALUE. */
    public static void main(String[] args) throws Exception {
        String topic = args[0];
        int first = Integer.parseInt(args[1]);
        int count = Integer.parseInt(args[2]);
        int total = Integer.parseInt(args[3]);
        int perSecond = Integer.parseInt(args[4]);
        boolean hasKeys = Boolean.parseBoolean(args[5]);
        Map<String, Object> settings = new HashMap<>();
        for (int index = 6; index < args.length; index++) {
            String[] pair = args[index].split("=", 2);
            settings.put(pair[0], pair[1]);
        }

        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
                var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = producer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            consumer.poll(Duration.ofSeconds(2));
            IO.println("ready");
            IO.readln();

            var unread = new AtomicInteger(total);
            Thread reader = Thread.ofPlatform().start(() -> unread.set(read(consumer, total)));
            var failed = new AtomicInteger();
            long start = System.nanoTime();
            for (int sent = 0; sent < count; sent++) {
                Thread.sleep(Math.max(0, sent * 1000L / perSecond - (System.nanoTime() - start) / 1_000_000));
                byte[] key = hasKeys ? numbered(first + sent, KEY_BYTES) : null;
                byte[] value = numbered(first + sent, hasKeys ? RECORD_BYTES - KEY_BYTES : RECORD_BYTES);
                producer.send(new ProducerRecord<>(topic, key, value), (_, error) -> failed.addAndGet(error == null ? 0 : 1));
            }
            producer.flush();
            reader.join();
            IO.println(failed + " " + unread);
        }
    }

    static byte[] numbered(int number, int bytes) {
        return ByteBuffer.allocate(bytes).putInt(number).array();
    }

    /** Returns how many of the numbers below the total have not arrived. */
    static int read(KafkaConsumer<byte[], byte[]> consumer, int total) {
        var numbers = new BitSet();
        long lastRecord = System.nanoTime();
        while (numbers.nextClearBit(0) < total && System.nanoTime() - lastRecord < SILENCE_NANOS_MAX) {
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                numbers.set(ByteBuffer.wrap(record.value()).getInt());
                lastRecord = System.nanoTime();
            }
        }
        return total - numbers.cardinality();
    }
}
