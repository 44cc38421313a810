import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Reads a topic in a share group until it is killed. Arguments: bootstrap servers, group, topic.
 *
 * Each value is the name of its acknowledgement. The output has the line "delivered PARTITION OFFSET" for each delivery, and
 * "finished PARTITION OFFSET" after the broker has confirmed ACCEPT or REJECT.
 */
public class ShareWorker {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", "explicit",
            "max.poll.records", 20, "request.timeout.ms", 3000, "socket.connection.setup.timeout.ms", 1000, "metadata.max.age.ms", 2000);
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[2]));
        while (true) {
            var records = consumer.poll(Duration.ofMillis(200));
            for (var record : records) {
                System.out.println("delivered " + record.partition() + " " + record.offset());
                consumer.acknowledge(record, AcknowledgeType.valueOf(record.value()));
            }
            consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, error) -> report(records.records(partition.topicPartition()), error));
        }
    }

    static void report(List<ConsumerRecord<String, String>> records, Optional<KafkaException> error) {
        for (var record : records) {
            if (error.isEmpty() && !record.value().equals("RELEASE")) {
                System.out.println("finished " + record.partition() + " " + record.offset());
            }
        }
    }
}
