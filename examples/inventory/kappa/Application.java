import java.io.FileInputStream;
import java.io.IOException;
import java.util.Properties;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.Topology;

/** Runs a topology exactly once. */
class Application {
    static void start(Topology topology, String settingsFile, String id) throws IOException {
        Properties settings = load(settingsFile);
        settings.put("application.id", id); // a new id starts at offset 0, with empty state
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.putIfAbsent("commit.interval.ms", "100"); // readers see a result only after its commit
        settings.put("transaction.timeout.ms", "60000");
        // After a crash, the new process takes over without waiting for the session's end. A further instance needs its own id.
        settings.putIfAbsent("group.instance.id", "first");
        settings.put("session.timeout.ms", "10000");
        KafkaStreams streams = new KafkaStreams(topology, settings);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> exit(error));
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR) exit(new IllegalStateException("Kafka Streams failed"));
        });
        streams.start();
    }

    static Properties load(String file) throws IOException {
        Properties settings = new Properties();
        try (var input = new FileInputStream(file)) {
            settings.load(input);
        }
        return settings;
    }

    /** A process that has lost one of its threads must not look healthy. */
    static void exit(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
