import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with both classes, prints their addresses, and waits for the end of standard input. */
public class Start {
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse("yeoul");
        try (var apache = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"));
             var confluent = new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka"))) {
            apache.start();
            confluent.start();
            System.out.println(apache.getBootstrapServers() + " " + confluent.getBootstrapServers());
            System.in.readAllBytes();
        }
    }
}
