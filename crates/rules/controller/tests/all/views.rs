//! Tests the feature that keeps older nodes away from views.

use controller::*;
use metadata::VIEW_VERSION;
use protocol::ErrorCode;
use protocol::messages::*;

use crate::puts::{create, node, try_to_disable};
use crate::support::TestCluster;

const SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact,delete"),
    ("retention.ms", "-1"),
    ("yeoul.get.enable", "true"),
    ("yeoul.view.query", "select 1"),
    ("yeoul.view.file", "shop"),
];

#[test]
fn a_view_needs_the_feature_on_each_node_and_then_keeps_older_nodes_out() {
    let level = |cluster: &TestCluster| cluster.image().features.level(VIEW_VERSION);
    let cluster = &mut TestCluster::new(0, &[]);
    cluster.apply(&[node(1, &[VIEW_VERSION]), node(2, &[])]);
    assert!(create(cluster, 1, &SETTINGS).contains("Node 2 runs Apache Kafka or an older Yeoul"));
    assert_eq!(level(cluster), 0);

    cluster.apply(&[node(2, &[VIEW_VERSION])]);
    assert_eq!(create(cluster, 1, &SETTINGS), "");
    assert_eq!(level(cluster), 1);

    let older = controller_registration(cluster.image(), &ControllerRegistrationRequest::default());
    assert_eq!(older.reply.error_code, ErrorCode::UnsupportedVersion.code());
    assert!(try_to_disable(cluster, VIEW_VERSION).contains("yeoul views delete"));

    let topic_id = cluster.image().topics.iter().next().unwrap().id;
    cluster.apply(&[RemoveTopicRecord { topic_id }.into()]);
    assert_eq!(try_to_disable(cluster, VIEW_VERSION), "");
    assert_eq!(level(cluster), 0);
}
