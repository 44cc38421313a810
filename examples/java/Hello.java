// Writes three records, and reads them as a member of a consumer group.
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

void main() {
    String servers = System.getenv().getOrDefault("BOOTSTRAP_SERVERS", "127.0.0.1:9092");

    try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
        List.of("one", "two", "three").forEach(word -> producer.send(new ProducerRecord<>("hello-java", word)));
    }

    Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", "hello-java", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of("hello-java"));
        for (int read = 0; read < 3; ) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                IO.println(record.value());
                read++;
            }
        }
    }
}
