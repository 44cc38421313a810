"""The JUnit extension, with Spring Boot."""

from tests.onboarding.wrappers.project import SUGGESTION, WRONG_SETTING, commands_of

SETTINGS = "examples/spring/src/test/resources/yeoul.properties"
MAVEN = "mvn --batch-mode --offline -f examples/spring test"
HOLDER = """
class Holder {
    public static void main(String[] words) throws Exception {
        try (var broker = new io.yeoul.YeoulBroker(java.util.Map.of(words[0], 3))) {
            System.out.println(ProcessHandle.current().children().findFirst().get().pid());
            System.in.read();
        }
        System.out.println("children: " + ProcessHandle.current().children().count());
    }
}
"""
# It runs first, and Spring creates its context before any `beforeAll`. The example then uses the cached context.
EARLY_TEST = """
package shop;

import io.yeoul.*;
import org.junit.jupiter.api.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.kafka.core.KafkaTemplate;

@org.springframework.boot.test.context.SpringBootTest
@org.junit.jupiter.api.extension.ExtendWith(YeoulExtension.class)
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class EarlyTest {
    @Test
    void settingsApply(YeoulBroker broker, @Autowired KafkaTemplate<String, String> kafka) throws Exception {
        Assertions.assertEquals(3, kafka.partitionsFor("early").size());
        new java.net.URL(broker.registry() + "/subjects").openStream().close();
        new java.net.URL(broker.console()).openStream().close();
    }

    @Test
    void fails() {
        Assertions.fail();
    }
}
"""


def shares_a_broker(project):
    project.write(SETTINGS, "num.partitions=3")
    project.write("examples/spring/src/test/java/shop/EarlyTest.java", EARLY_TEST)
    project.prints(
        f"{MAVEN} -Dsurefire.runOrder=alphabetical",
        "Tests run: 3, Failures: 1, Errors: 0",
        "The end of Yeoul's log",
        exit_code=1,
    )


def rejects_a_setting(project):
    project.write(SETTINGS, f"{WRONG_SETTING}=3")
    project.prints(MAVEN, "did not start", SUGGESTION, exit_code=1)


def run(suite, project):
    if not suite.step(
        "Java: the commands of the page",
        project.prints,
        commands_of("Java and Spring Boot"),
        "Tests run: 1, Failures: 0",
    ):
        return
    suite.step(
        "Java: two classes share a broker with settings, and a failed test shows the log", shares_a_broker, project
    )
    suite.step("Java: JUnit shows the message about a wrong setting", rejects_a_setting, project)
    project.write("Holder.java", HOLDER)
    project.environment["CLASSPATH"] = "packaging/java/target/classes:."
    suite.step(
        "Java: close() ends the broker", project.prints, "javac Holder.java; java Holder num.partitions", "children: 0"
    )
    project.check_wrapper(suite, "Java", "java Holder")
