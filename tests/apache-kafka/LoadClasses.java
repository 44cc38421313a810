import java.io.ByteArrayInputStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Optional;

/**
 * Runs a broker and some tools of Apache Kafka once, so that the JVM can archive the classes that they load. With the archive, each
 * later JVM of the tests needs about a third less processor time to start. Classes are loaded by name, because their packages differ
 * between releases.
 *
 * <p>Argument: an empty folder for the broker's files.
 */
public final class LoadClasses {
    /** Replaces the exit of a tool. */
    private static final class Ended extends Error {
        Ended() {
            super("exit", null, false, false);
        }
    }

    public static void main(String[] arguments) throws Exception {
        replaceExit("org.apache.kafka.common.utils.internals.Exit");
        replaceExit("org.apache.kafka.common.utils.Exit");
        Path home = Path.of(arguments[0]);
        int[] ports = freePorts();
        String address = "127.0.0.1:" + ports[0];
        String properties = writeProperties(home, ports).toString();
        call("kafka.tools.StorageTool", "format", "--cluster-id", "WW91bC10ZXN0LWNsdXN0ZQ", "--config", properties);
        Thread broker = new Thread(() -> call("kafka.Kafka", properties));
        broker.setDaemon(true);
        broker.start();
        call("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", address, "--create", "--topic", "classes");
        call("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", address, "--describe");
        System.setIn(new ByteArrayInputStream("record\n".getBytes()));
        call("org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", address, "--topic", "classes");
        call("org.apache.kafka.tools.consumer.ConsoleConsumer",
            "--bootstrap-server", address, "--topic", "classes", "--from-beginning", "--group", "classes", "--max-messages", "1");
        call("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--bootstrap-server", address, "--all-groups", "--describe");
        call("org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", address, "--entity-type", "topics", "--describe");
        String log = home.resolve("data/classes-0/00000000000000000000.log").toString();
        call("org.apache.kafka.tools.DumpLogSegments", "--print-data-log", "--files", log);
        System.exit(0);
    }

    private static int[] freePorts() throws Exception {
        try (ServerSocket broker = new ServerSocket(0); ServerSocket controller = new ServerSocket(0)) {
            return new int[] {broker.getLocalPort(), controller.getLocalPort()};
        }
    }

    private static Path writeProperties(Path home, int[] ports) throws Exception {
        return Files.writeString(home.resolve("server.properties"), String.join("\n",
            "process.roles=broker,controller",
            "node.id=1",
            "controller.quorum.voters=1@127.0.0.1:" + ports[1],
            "listeners=PLAINTEXT://127.0.0.1:" + ports[0] + ",CONTROLLER://127.0.0.1:" + ports[1],
            "controller.listener.names=CONTROLLER",
            "offsets.topic.replication.factor=1",
            "offsets.topic.num.partitions=1",
            "group.initial.rebalance.delay.ms=0",
            "log.dirs=" + home.resolve("data")));
    }

    private static Optional<Class<?>> find(String name) {
        try {
            return Optional.of(Class.forName(name));
        } catch (ClassNotFoundException absent) {
            return Optional.empty();
        }
    }

    private static void replaceExit(String name) throws Exception {
        if (find(name).isPresent()) {
            Class<?> procedure = Class.forName(name + "$Procedure");
            Object ending = Proxy.newProxyInstance(procedure.getClassLoader(), new Class<?>[] {procedure}, (proxy, method, values) -> {
                throw new Ended();
            });
            Class.forName(name).getMethod("setExitProcedure", procedure).invoke(null, ending);
        }
    }

    /** Runs a tool. Older releases have it in the package kafka.tools or kafka.admin. */
    private static void call(String name, String... arguments) {
        String tool = name.substring(name.lastIndexOf('.'));
        Class<?> found = find(name).or(() -> find("kafka.tools" + tool)).or(() -> find("kafka.admin" + tool)).orElseThrow();
        try {
            found.getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (ReflectiveOperationException error) {
            // A tool exits when it is done.
            if (!(error instanceof InvocationTargetException && error.getCause() instanceof Ended)) {
                throw new RuntimeException(error);
            }
        }
    }
}
