import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;

/**
 * Makes the admin calls of Cruise Control's executor for moves between brokers, and checks the results on which it depends.
 * The arguments are the bootstrap servers and a filled topic on the brokers 1 to 3. Broker 4 receives a replica.
 */
public class CruiseControlCalls {
    static final List<Integer> BROKERS = List.of(1, 2, 3, 4), TARGET = List.of(4, 1, 2);
    static Admin admin;
    static TopicPartition partition;

    public static void main(String[] arguments) throws Exception {
        partition = new TopicPartition(arguments[1], 0);
        try (Admin client = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            admin = client;
            readCluster();
            stopExecution();
            moveReplica();
            moveLeader();
            classifyErrors();
        }
    }

    static void readCluster() throws Exception {
        equal(admin.describeCluster().nodes().get().size(), BROKERS.size());
        equal(admin.listTopics().names().get().contains(partition.topic()), true);
        equal(setting(topic(), "min.insync.replicas"), "2");
        var logDirs = admin.describeLogDirs(BROKERS).allDescriptions().get();
        var replica = new TopicPartitionReplica(partition.topic(), 0, 1);
        var path = admin.describeReplicaLogDirs(List.of(replica)).all().get().get(replica).getCurrentReplicaLogDir();
        equal(logDirs.get(1).get(path).replicaInfos().get(partition).size() > 0, true);
        equal(ongoing(), Map.of());
    }

    static void stopExecution() throws Exception {
        throttle("1", "0:1,0:2,0:3,0:4");
        equal(reassign(partition, TARGET), null);
        equal(ongoing().get(partition).addingReplicas(), List.of(4));
        equal(ongoing().get(partition).removingReplicas(), List.of(3));
        equal(elect(partition), PreferredLeaderNotAvailableException.class);
        equal(reassign(partition, null), null);
        await(() -> Set.copyOf(ids(described().replicas())), Set.of(1, 2, 3));
    }

    /** The executor considers a move complete when the replicas have the requested order and are in sync. */
    static void moveReplica() throws Exception {
        throttle("100000000", "0:1,0:2,0:3,0:4");
        equal(reassign(partition, TARGET), null);
        await(() -> ids(described().replicas()), TARGET);
        await(() -> Set.copyOf(ids(described().isr())), Set.copyOf(TARGET));
        equal(ongoing(), Map.of());
        throttle(null, null);
    }

    static void moveLeader() throws Exception {
        for (List<Integer> order : List.of(TARGET, List.of(2, 4, 1))) {
            equal(reassign(partition, order), null);
            await(() -> elect(partition), ElectionNotNeededException.class);
            await(() -> described().leader().id(), order.get(0));
        }
    }

    /** The executor recognizes dead brokers, deleted topics and finished moves by these exceptions. */
    static void classifyErrors() throws Exception {
        var deleted = new TopicPartition("deleted", 0);
        equal(reassign(partition, List.of(1, 2, 9)), InvalidReplicaAssignmentException.class);
        equal(reassign(deleted, TARGET), UnknownTopicOrPartitionException.class);
        equal(elect(deleted), UnknownTopicOrPartitionException.class);
        equal(reassign(partition, null), NoReassignmentInProgressException.class);
    }

    static void throttle(String rate, String replicas) throws Exception {
        for (String side : List.of("leader", "follower")) {
            for (int id : BROKERS) {
                set(new ConfigResource(ConfigResource.Type.BROKER, "" + id), side + ".replication.throttled.rate", rate);
            }
            set(topic(), side + ".replication.throttled.replicas", replicas);
        }
    }

    /** The executor waits until it reads the new value. A deleted setting must be absent or empty, without a default. */
    static void set(ConfigResource resource, String key, String value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(key, value), value == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
        await(() -> setting(resource, key), value == null ? "" : value);
    }

    static String setting(ConfigResource resource, String key) throws Exception {
        ConfigEntry entry = admin.describeConfigs(List.of(resource)).all().get().get(resource).get(key);
        return entry == null ? "" : entry.value();
    }

    /** Starts a reassignment, or cancels it if the replicas are null. Returns the class of the error, or null. */
    static Class<?> reassign(TopicPartition moved, List<Integer> replicas) throws Exception {
        try {
            admin.alterPartitionReassignments(Map.of(moved, Optional.ofNullable(replicas).map(NewPartitionReassignment::new))).all().get();
            return null;
        } catch (ExecutionException error) {
            return error.getCause().getClass();
        }
    }

    static Class<?> elect(TopicPartition led) throws Exception {
        return admin.electLeaders(ElectionType.PREFERRED, Set.of(led)).partitions().get().get(led).map(Object::getClass).orElse(null);
    }

    static Map<TopicPartition, PartitionReassignment> ongoing() throws Exception {
        return admin.listPartitionReassignments().reassignments().get();
    }

    static TopicPartitionInfo described() throws Exception {
        return admin.describeTopics(List.of(partition.topic())).allTopicNames().get().get(partition.topic()).partitions().get(0);
    }

    static ConfigResource topic() {
        return new ConfigResource(ConfigResource.Type.TOPIC, partition.topic());
    }

    static List<Integer> ids(List<Node> nodes) {
        return nodes.stream().map(Node::id).toList();
    }

    static void await(Callable<Object> read, Object expected) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(90);
        Object found;
        while (!expected.equals(found = read.call()) && System.nanoTime() < deadline) {
            Thread.sleep(50);
        }
        equal(found, expected);
    }

    static void equal(Object found, Object expected) {
        if (!Objects.equals(found, expected)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }
}
