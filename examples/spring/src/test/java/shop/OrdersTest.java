// A test of a Spring Boot application with a real broker. docs/how-to/develop/testing.md explains how to run it.
package shop;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.yeoul.YeoulExtension;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

@SpringBootTest
@ExtendWith(YeoulExtension.class)
class OrdersTest {
    @Test
    void anOrderArrives(@Autowired KafkaTemplate<String, String> kafka, @Autowired Shop shop) throws Exception {
        kafka.send("orders", "tea").get();
        assertEquals("tea", shop.orders.poll(30, SECONDS));
    }
}

@SpringBootApplication
class Shop {
    final BlockingQueue<String> orders = new LinkedBlockingQueue<>();

    @KafkaListener(topics = "orders", groupId = "shop", properties = "auto.offset.reset=earliest")
    void receive(String order) {
        orders.add(order);
    }
}
