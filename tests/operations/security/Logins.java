import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Logs in with the Java client. The arguments are two addresses, a token file and the password of `ann`. Prints a line for each case. */
public class Logins {
    static final String PACKAGE = "org.apache.kafka.common.security.";

    public static void main(String[] arguments) throws Exception {
        String address = arguments[0], renewing = arguments[1], tokenFile = "file:" + arguments[2], password = arguments[3];
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", tokenFile);
        for (String mechanism : List.of("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")) {
            System.out.println(mechanism + " " + roundTrip(withPassword(address, mechanism, password)));
            System.out.println(mechanism + " " + failure(withPassword(address, mechanism, "wrong")));
        }
        Properties bearer = settings(address, "OAUTHBEARER", "oauthbearer.OAuthBearerLoginModule required;");
        bearer.put("sasl.login.callback.handler.class", PACKAGE + "oauthbearer.OAuthBearerLoginCallbackHandler");
        bearer.put("sasl.oauthbearer.token.endpoint.url", tokenFile);
        System.out.println("OAUTHBEARER " + roundTrip(bearer));
        System.out.println(renew(withPassword(renewing, "SCRAM-SHA-512", password), Integer.parseInt(arguments[4])));
    }

    static Properties withPassword(String address, String mechanism, String password) {
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        return settings(address, mechanism, module + " required username=\"ann\" password=\"" + password + "\";");
    }

    static Properties settings(String address, String mechanism, String module) {
        Properties settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", address, "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", mechanism));
        settings.put("sasl.jaas.config", PACKAGE + module);
        return settings;
    }

    static String roundTrip(Properties settings) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            long offset = producer.send(new ProducerRecord<>("logins", 0, null, "delivered")).get().offset();
            TopicPartition partition = new TopicPartition("logins", 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            return consumer.poll(Duration.ofSeconds(30)).iterator().next().value();
        }
    }

    static String failure(Properties settings) {
        try (Admin admin = Admin.create(settings)) {
            return "accepted by " + admin.describeCluster().clusterId().get();
        } catch (Exception error) {
            return error.getCause().getClass().getSimpleName() + ": " + error.getCause().getMessage();
        }
    }

    /** Produces with several requests in flight, until the client has authenticated again this often. Returns the closed connections. */
    static int renew(Properties settings, int times) throws Exception {
        settings.putAll(Map.of("linger.ms", "0"));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            while (metric(producer, "successful-reauthentication-total") < times) {
                var first = producer.send(new ProducerRecord<>("logins", 1, null, "first"));
                Thread.sleep(1);
                producer.send(new ProducerRecord<>("logins", 2, null, "second")).get();
                first.get();
            }
            return metric(producer, "connection-close-total");
        }
    }

    static int metric(Producer<?, ?> producer, String name) {
        var found = producer.metrics().entrySet().stream().filter(entry -> entry.getKey().name().equals(name));
        return ((Number) found.findFirst().orElseThrow().getValue().metricValue()).intValue();
    }
}
