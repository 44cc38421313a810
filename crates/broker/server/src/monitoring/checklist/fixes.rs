//! The remedies of the launch checklist. Commands and lines for a node's file are indented.

use diagnostics::advice::Command;

pub(super) fn nodes(connection: &[String]) -> String {
    let command = |tool| Command::new(tool, connection);
    format!(
        "\
A new cluster is the shortest way. For two brokers, give HOST3 to --witness, and omit rack C:
  yeoul security init DIR --nodes HOST1,HOST2,HOST3 --racks A,B,C --store URL --backup --no-auto-create-topics
Or grow this cluster (docs/how-to/operate/cluster.md). You cannot undo the first command. The second prints the ID:
  {features} upgrade --feature kraft.version=1
  {cluster} cluster-id
Restart each node with listeners that the others can reach, and with this line instead of controller.quorum.voters:
  controller.quorum.bootstrap.servers=HOST1:9093,HOST2:9093,HOST3:9093
Copy a controller's file to each new host. Change its node.id, listeners and certificate. Then run there:
  yeoul storage format --cluster-id ID --config server.properties --no-initial-controllers
  yeoul server server.properties --override controller.quorum.auto.join.enable=true
Copy the topics to the new brokers:
  {rebalance} --min-replicas 3 --execute",
        features = command("features"),
        cluster = command("cluster"),
        rebalance = command("rebalance"),
    )
}

pub(super) fn logins(connection: &[String]) -> String {
    format!(
        "\
These steps keep the records, but stop the cluster once. docs/how-to/secure/security.md also has rolling restarts.
Create certificates, with one --host for each node. Copy DIR/node.pem and DIR/ca.crt to all nodes:
  yeoul security init DIR --host HOST
Add a user. Put its password and your address into DIR/client.properties:
  {add} admin
Stop all nodes, and start them with these lines. Keep your ports, and omit the listeners of a role that a node lacks:
  listeners=CLIENTS://:9092,CONTROLLER://:9093,NODES://:9094
  advertised.listeners=CLIENTS://HOST:9092,CONTROLLER://HOST:9093,NODES://HOST:9094
  listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SSL,NODES:SSL
  inter.broker.listener.name=NODES
  ssl.keystore.type=PEM
  ssl.keystore.location=DIR/node.pem
  ssl.truststore.type=PEM
  ssl.truststore.location=DIR/ca.crt
  listener.name.controller.ssl.client.auth=required
  listener.name.nodes.ssl.client.auth=required
  sasl.enabled.mechanisms=SCRAM-SHA-512
  listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
  super.users=User:admin;User:CN=node
All clients then need a login. Continue with:
  yeoul status --production --command-config DIR/client.properties",
        add = Command::new("users add", connection),
    )
}

/// A cluster without an authorizer accepts no ACLs, so they cannot come first.
pub(super) fn permissions(connection: &[String]) -> String {
    format!(
        "\
Set up logins first. Then restart each node with these lines. The super users must include you and all nodes:
  authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
  super.users=User:admin;User:CN=node
  allow.everyone.if.no.acl.found=true
Give each application its permissions. The first ACL of a topic or group excludes all other users:
  {acls} --add --allow-principal User:NAME --producer --consumer --topic TOPIC --group GROUP
Restart each node with:
  allow.everyone.if.no.acl.found=false",
        acls = Command::new("acls", connection),
    )
}

pub(super) const LISTENER: &str = "\
The fix for logins includes this. Otherwise, extend these lines in a rolling restart (docs/how-to/secure/limits.md):
  listeners=...,NODES://:9094
  advertised.listeners=...,NODES://HOST:9094
  listener.security.protocol.map=...,NODES:PROTOCOL
Give NODES the protocol and the listener.name.* settings of the old listener. In a second rolling restart, set:
  inter.broker.listener.name=NODES";

pub(super) const STORE: &str = "\
Choose a bucket, or a file:///DIR on another disk that all brokers share (docs/how-to/operate/backup.md).
If a log directory has the folder yeoul.tier, stop its broker and copy the content there. Restart each broker with:
  remote.log.storage.system.enable=true
  rsm.config.url=s3://BUCKET/PREFIX";

pub(super) fn disks(connection: &[String]) -> String {
    format!(
        "\
Enlarge the disk, or delete other programs' files. Or find the largest topics:
  {log_dirs} --describe
Then limit the size of their partitions. This deletes the oldest records:
  {alter} --config retention.bytes=BYTES",
        log_dirs = Command::new("log-dirs", connection),
        alter = Command::on_topic("topics alter", "TOPIC", connection),
    )
}
