import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A slow group member, which prints the value of each record.
 *
 * <p>Arguments: the broker, the name of the group and its topic, and `eager`, `cooperative` or `consumer`.
 */
public class SlowMember {
    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[1], "auto.offset.reset", "earliest", "max.poll.records", 1));
        if (arguments[2].equals("consumer")) {
            settings.put("group.protocol", "consumer");
        } else {
            String assignor = arguments[2].equals("eager") ? "StickyAssignor" : "CooperativeStickyAssignor";
            settings.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer." + assignor);
            settings.put("heartbeat.interval.ms", 200);
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[1]));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(record.value());
                    Thread.sleep(50);
                }
            }
        }
    }
}
