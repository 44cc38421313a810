import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Transactional producers beside a read_committed consumer: Transactions BOOTSTRAP TOPIC PARTITIONS PRODUCERS.
 *
 * <p>Each input line starts a phase: PRODUCERS MILLISECONDS follow|rewind. Its output line is TRANSACTIONS RECORDS_READ.
 */
public class Transactions {
    static final int RECORDS_PER_TRANSACTION = 10;
    static final int PARTITIONS_PER_TRANSACTION = 2;
    static final byte[] VALUE = new byte[100];
    static final ExecutorService THREADS = Executors.newCachedThreadPool();

    final List<TopicPartition> partitions;
    final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    final KafkaConsumer<byte[], byte[]> consumer;

    public static void main(String[] arguments) throws Exception {
        try (Scanner input = new Scanner(System.in)) {
            var load = new Transactions(arguments[0], arguments[1], Integer.parseInt(arguments[2]), Integer.parseInt(arguments[3]));
            while (input.hasNext()) {
                load.runPhase(input.nextInt(), System.nanoTime() + input.nextLong() * 1_000_000, input.next().equals("rewind"));
            }
        } finally {
            THREADS.shutdownNow();
        }
    }

    Transactions(String bootstrap, String topic, int partitionCount, int producerCount) throws Exception {
        partitions = IntStream.range(0, partitionCount).mapToObj(index -> new TopicPartition(topic, index)).toList();
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(partitions);
        for (var started : THREADS.invokeAll(IntStream.range(0, producerCount).mapToObj(index -> starter(bootstrap, index)).toList())) {
            producers.add(started.get());
        }
    }

    static Callable<KafkaProducer<byte[], byte[]>> starter(String bootstrap, int index) {
        return () -> {
            Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", "bench-" + index);
            var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
            producer.initTransactions();
            return producer;
        };
    }

    void runPhase(int producerCount, long endNanos, boolean rewinds) throws Exception {
        List<Future<Long>> counts = IntStream.range(0, producerCount).mapToObj(index -> THREADS.submit(() -> produce(index, endNanos))).toList();
        long records = consume(endNanos, rewinds);
        long transactions = 0;
        for (Future<Long> count : counts) {
            transactions += count.get();
        }
        // Records of this phase must not count in the next phase.
        consumer.endOffsets(partitions).forEach(consumer::seek);
        System.out.println(transactions + " " + records);
    }

    /** Returns the number of transactions that were committed in time. */
    long produce(int index, long endNanos) {
        KafkaProducer<byte[], byte[]> producer = producers.get(index);
        for (long count = 0; ; count++) {
            producer.beginTransaction();
            for (int record = 0; record < RECORDS_PER_TRANSACTION; record++) {
                TopicPartition target = partitions.get((int) ((index + count + record % PARTITIONS_PER_TRANSACTION) % partitions.size()));
                producer.send(new ProducerRecord<>(target.topic(), target.partition(), null, VALUE));
            }
            producer.commitTransaction();
            if (System.nanoTime() > endNanos) {
                return count;
            }
        }
    }

    /** Returns the number of records. A consumer that rewinds reads the records of all earlier phases repeatedly. */
    long consume(long endNanos, boolean rewinds) {
        Map<TopicPartition, Long> ends = rewinds ? consumer.endOffsets(partitions) : Map.of();
        long count = 0;
        while (System.nanoTime() < endNanos) {
            ends.forEach((partition, end) -> {
                if (consumer.position(partition) >= end) {
                    consumer.seek(partition, 0);
                }
            });
            count += consumer.poll(Duration.ofMillis(10)).count();
        }
        return count;
    }
}
