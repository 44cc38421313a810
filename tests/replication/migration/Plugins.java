import java.io.InputStream;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.common.config.provider.EnvVarConfigProvider;
import org.apache.kafka.common.metrics.JmxReporter;
import org.apache.kafka.common.replica.RackAwareReplicaSelector;
import org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler;
import org.apache.kafka.coordinator.group.assignor.RangeAssignor;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/** Runs Apache Kafka with plugins on its class path. */
public class Plugins {
    public static void main(String[] arguments) {
        kafka.Kafka.main(arguments);
    }

    public static class Authorizer extends StandardAuthorizer {}

    public static class Assignor extends RangeAssignor {}

    public static class Handler extends PlainServerCallbackHandler {}

    public static class Provider extends EnvVarConfigProvider {}

    public static class Reporter extends JmxReporter {}

    public static class Selector extends RackAwareReplicaSelector {}

    public static class Policy implements CreateTopicPolicy {
        public void configure(Map<String, ?> settings) {}

        public void validate(RequestMetadata request) {}

        public void close() {}
    }

    /** The tests roll no segment, so the broker never calls the methods for segments. */
    public static class Storage implements RemoteStorageManager {
        public void configure(Map<String, ?> settings) {}

        public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(RemoteLogSegmentMetadata segment, LogSegmentData data) {
            throw new UnsupportedOperationException();
        }

        public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start) {
            throw new UnsupportedOperationException();
        }

        public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start, int end) {
            throw new UnsupportedOperationException();
        }

        public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) {
            throw new UnsupportedOperationException();
        }

        public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) {}

        public void close() {}
    }
}
