import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.FlatMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.Collector;

/** Copies `events` to `copies` exactly once, on a Flink cluster inside this process. Arguments: the broker, and the folder of the gates. */
public class FlinkCopy {
    static final Map<String, String> SETTINGS = Map.of(
        "parallelism.default", "2",
        "execution.checkpointing.interval", "1 s",
        "restart-strategy.type", "fixed-delay",
        "restart-strategy.fixed-delay.attempts", "10",
        "rest.bind-address", "127.0.0.1",
        "jobmanager.bind-host", "127.0.0.1");

    public static void main(String[] arguments) throws Exception {
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(arguments[0]).setTopics("events").setGroupId("flink")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(arguments[0])
            .setRecordSerializer(
                KafkaRecordSerializationSchema.builder().setTopic("copies").setValueSerializationSchema(new SimpleStringSchema()).build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("copy")
            // Flink's default of an hour exceeds the broker's transaction.max.timeout.ms.
            .setProperty("transaction.timeout.ms", "900000")
            .build();
        // A killed Flink cannot remove its temporary files.
        System.setProperty("java.io.tmpdir", arguments[1]);
        var flink = StreamExecutionEnvironment.createLocalEnvironment(Configuration.fromMap(SETTINGS));
        var events = flink.fromSource(source, WatermarkStrategy.noWatermarks(), "events").flatMap(new Gates(arguments[1], false));
        // A task reports a complete checkpoint from the end of each branch to the source. Only an earlier branch precedes the sink's commit.
        events.flatMap(new Gates(arguments[1], true));
        events.sinkTo(sink);
        flink.execute();
    }

    /** Holds the task after the sink has received a value `open-…`, or after the checkpoint of a value `checkpointed-…`. */
    public static class Gates implements FlatMapFunction<String, String>, CheckpointedFunction, CheckpointListener {
        final String folder;
        final boolean atCheckpoint;
        String received;
        String checkpointed;

        Gates(String folder, boolean atCheckpoint) {
            this.folder = folder;
            this.atCheckpoint = atCheckpoint;
        }

        @Override
        public void flatMap(String value, Collector<String> sink) throws Exception {
            sink.collect(value);
            if (!atCheckpoint && value.startsWith("open-")) hold(value);
            if (atCheckpoint && value.startsWith("checkpointed-")) received = value;
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            checkpointed = received;
        }

        @Override
        public void notifyCheckpointComplete(long id) throws Exception {
            if (checkpointed != null) hold(checkpointed);
        }

        /** Creates VALUE.held, and waits for VALUE.released. Each value holds the task only once. */
        void hold(String value) throws Exception {
            if (!Path.of(folder, value + ".held").toFile().createNewFile()) return;
            while (!Files.exists(Path.of(folder, value + ".released"))) Thread.sleep(20);
            if (value.endsWith("-fails")) throw new IllegalStateException("planned failure at " + value);
        }
    }
}
