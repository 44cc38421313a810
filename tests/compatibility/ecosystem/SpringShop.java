import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Profile;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.stereotype.Component;

/** Spring Boot configures all clients. There are two profiles, because Spring cannot combine retry topics with a listener's transactions. */
@SpringBootConfiguration
@EnableAutoConfiguration
@EnableScheduling
public class SpringShop {
    public static void main(String[] arguments) {
        SpringApplication.run(SpringShop.class, arguments);
    }

    @Component
    @Profile("transactions")
    static class Orders {
        @Autowired KafkaTemplate<String, String> template;
        final Set<String> failed = ConcurrentHashMap.newKeySet();

        @Bean
        static NewTopic invoices() {
            return TopicBuilder.name("invoices").partitions(5).build();
        }

        @KafkaListener(topics = "orders", groupId = "billing", concurrency = "2")
        void bill(String order) {
            template.send("invoices", order, order).join();
            if (order.equals("fails-once") && failed.add(order)) throw new IllegalStateException("planned failure");
        }
    }

    @Component
    @Profile("retries")
    static class Payments {
        @Autowired KafkaTemplate<String, String> template;

        @RetryableTopic(attempts = "3", numPartitions = "3")
        @KafkaListener(topics = "payments", groupId = "charging")
        void charge(String payment, @Header(KafkaHeaders.RECEIVED_TOPIC) String topic) {
            boolean fails = payment.equals("fails-always") || payment.equals("fails-once") && topic.equals("payments");
            if (fails) throw new IllegalStateException("card declined");
            template.send("receipts", payment).join();
        }
    }
}
