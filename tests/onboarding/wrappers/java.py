"""The JUnit extension, with Spring Boot."""

import pytest

from tests.onboarding.wrappers.project import SUGGESTION, WRONG_SETTING, EachWrapper, commands_of, new_project

pytestmark = [pytest.mark.yeoul_only, pytest.mark.nightly]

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


@pytest.fixture(scope="module")
def project():
    with new_project() as project:
        yield project


@pytest.fixture(scope="module")
def built(project):
    """Runs the commands of the page, which also build the extension. Returns their output."""
    return project.prints(commands_of("Java and Spring Boot"))


@pytest.fixture(scope="module")
def holder(project, built):
    project.write("Holder.java", HOLDER)
    project.environment["CLASSPATH"] = "packaging/java/target/classes:."
    project.prints("javac Holder.java")
    return "java Holder"


def test_java_the_commands_of_the_page(built):
    assert "Tests run: 1, Failures: 0" in built


def test_java_two_classes_share_a_broker_with_settings_and_a_failed_test_shows_the_log(project, built):
    project.write(SETTINGS, "num.partitions=3")
    project.write("examples/spring/src/test/java/shop/EarlyTest.java", EARLY_TEST)
    project.prints(
        f"{MAVEN} -Dsurefire.runOrder=alphabetical",
        "Tests run: 3, Failures: 1, Errors: 0",
        "The end of Yeoul's log",
        exit_code=1,
    )


def test_java_junit_shows_the_message_about_a_wrong_setting(project, built):
    project.write(SETTINGS, f"{WRONG_SETTING}=3")
    project.prints(MAVEN, "did not start", SUGGESTION, exit_code=1)


def test_java_close_ends_the_broker(project, holder):
    project.prints(f"{holder} num.partitions", "children: 0")


class TestJava(EachWrapper):
    pass
