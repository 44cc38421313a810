//! Warns if another broker advertises an address of this broker. A copied settings file is the usual cause.

use std::sync::Arc;
use std::time::Duration;

use metadata::Cluster;
use protocol::messages::register_broker_record::BrokerEndpoint;

use crate::node::Node;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Runs until the node stops.
pub(crate) async fn warn_while_shared(node: Arc<Node>) {
    let console = node.config().monitoring.console_listener.clone();
    let console = console.as_deref();
    let mut published = node.published.clone();
    while let Ok(current) = published.wait_for(|it| shared(&it.image.cluster, node.id, console).is_some()).await {
        if let Some((other_broker, BrokerEndpoint { name, host, port, .. })) =
            shared(&current.image.cluster, node.id, console)
        {
            tracing::warn!(
                other_broker,
                listener = name,
                address = format!("{host}:{port}"),
                hint = "give each broker its own host or port in advertised.listeners, and restart it",
                "two brokers advertise the same address, so clients and followers reach the wrong broker"
            );
        }
        drop(current);
        tokio::time::sleep(WARNING_INTERVAL).await;
    }
}

/// Returns another broker and the own endpoint that it advertises too.
/// Clients never get the address of a fenced broker.
fn shared<'a>(cluster: &'a Cluster, own_id: i32, console_listener: Option<&str>) -> Option<(i32, &'a BrokerEndpoint)> {
    let own = &cluster.broker(own_id)?.end_points;
    // Each machine can have the same local listener for the login of its console.
    let is_private = |it: &BrokerEndpoint| console_listener == Some(&it.name) && config::is_loopback(&it.host);
    let is_same = |a: &BrokerEndpoint, b: &BrokerEndpoint| {
        a.port == b.port && a.host.eq_ignore_ascii_case(&b.host) && !is_private(a)
    };
    cluster.brokers_and_witness().filter(|other| other.broker_id != own_id && !other.fenced).find_map(|other| {
        Some((other.broker_id, own.iter().find(|own| other.end_points.iter().any(|theirs| is_same(own, theirs)))?))
    })
}

#[cfg(test)]
mod tests {
    use metadata::{Delta, Image};
    use protocol::messages::RegisterBrokerRecord;

    use super::*;

    #[test]
    fn an_address_is_shared_only_with_an_unfenced_broker_on_the_same_host_and_port() {
        let mut image = Image::default();
        let brokers = [("a", 1, false), ("A", 1, false), ("a", 2, false), ("b", 1, false), ("b", 1, true)];
        for (broker_id, (host, port, fenced)) in (1..).zip(brokers) {
            let end_points = vec![BrokerEndpoint { host: host.to_owned(), port, ..Default::default() }];
            let record = RegisterBrokerRecord { broker_id, end_points, fenced, ..Default::default() };
            image.apply(&record.into(), &mut Delta::default()).unwrap();
        }
        let others = [1, 2, 3, 4].map(|id| shared(&image.cluster, id, None).map(|(other, _)| other));
        assert_eq!(others, [Some(2), Some(1), None, None]);
    }
}
