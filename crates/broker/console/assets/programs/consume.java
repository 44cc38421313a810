import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

class Receive {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", "127.0.0.1:9092", "group.id", "hello-java", "auto.offset.reset", "earliest");
        var text = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of("greetings"));
            while (true)
                for (var message : consumer.poll(Duration.ofSeconds(1)))
                    System.out.println(message.value());
        }
    }
}
