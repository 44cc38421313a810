import java.util.Map;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

class Send {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of("bootstrap.servers", "127.0.0.1:9092");
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(settings, text, text)) {
            producer.send(new ProducerRecord<>("greetings", "hello"));
        }
    }
}
