import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Runs members of a share group with default settings until it is killed. Arguments: bootstrap servers, group and topic, number of members.
 *
 * Each record takes 10 ms, and prints the line "KEY VALUE BEGIN END MEMBER". The times are nanoseconds since 1970.
 */
public class KeyMembers {
    public static void main(String[] arguments) {
        for (int member = 0; member < Integer.parseInt(arguments[2]); member++) {
            int number = member;
            new Thread(() -> consume(arguments[0], arguments[1], number)).start();
        }
    }

    static void consume(String servers, String name, int member) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", name);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    long begin = now();
                    Thread.sleep(10);
                    System.out.println(record.key() + " " + record.value() + " " + begin + " " + now() + " " + member);
                }
            }
        } catch (InterruptedException | RuntimeException error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static long now() {
        return ChronoUnit.NANOS.between(Instant.EPOCH, Instant.now());
    }
}
