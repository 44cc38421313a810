//! The range assignor. Its result depends only on the order of the members, as in Kafka.

use protocol::PartitionId;

use super::{Partitions, Spec};

pub(super) fn assign(spec: &Spec) -> Vec<Partitions> {
    // Static members come first, by instance id, so that they keep their ranges when their member ids change.
    let mut order: Vec<usize> = (0..spec.members.len()).collect();
    order.sort_by_key(|member| (spec.members[*member].instance_id.is_none(), spec.members[*member].instance_id));

    let mut targets = vec![Partitions::new(); spec.members.len()];
    for (topic, (&(topic_id, size), subscriber_count)) in spec.topics.iter().zip(spec.subscriber_counts()).enumerate() {
        let mut numbers = 0..;
        let subscribers = order.iter().filter(|member| spec.is_subscribed(**member, topic));
        for (rank, member) in subscribers.take(size).enumerate() {
            let quota = size / subscriber_count + usize::from(rank < size % subscriber_count);
            targets[*member].extend(numbers.by_ref().take(quota).map(|number| PartitionId::new(topic_id, number)));
        }
    }
    targets
}
