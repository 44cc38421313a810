import io.yeoul.YeoulBroker;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;

/** Runs two tests, each with a new broker: `yeoul` or `embedded`. Prints the seconds until it is ready, the record arrives, and all has stopped. */
public class FirstTest {
    record Running(String address, AutoCloseable broker) {}

    public static void main(String[] words) throws Exception {
        for (int test = 0; test < 2; test++) {
            long begin = System.nanoTime();
            var running = words[0].equals("yeoul") ? yeoul() : embedded();
            long ready = System.nanoTime();
            long received;
            try (var broker = running.broker()) {
                received = roundTrip(running.address());
            }
            System.out.println("seconds " + (ready - begin) / 1e9 + " " + (received - begin) / 1e9 + " " + (System.nanoTime() - begin) / 1e9);
        }
        Runtime.getRuntime().halt(0);
    }

    static Running yeoul() throws Exception {
        var broker = new YeoulBroker(Map.of());
        return new Running(broker.address(), broker);
    }

    static Running embedded() {
        var broker = new EmbeddedKafkaKraftBroker(1, 1);
        broker.brokerProperties(Map.of("group.initial.rebalance.delay.ms", "0", "offsets.topic.num.partitions", "1"));
        broker.afterPropertiesSet();
        return new Running(broker.getBrokersAsString(), broker::destroy);
    }

    /** Returns the time at which the record arrived. */
    static long roundTrip(String address) throws Exception {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", address), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "tea")).get();
        }
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", "shop", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            if (consumer.poll(Duration.ofSeconds(60)).count() != 1) {
                throw new IllegalStateException("the record did not arrive");
            }
            return System.nanoTime();
        }
    }
}
