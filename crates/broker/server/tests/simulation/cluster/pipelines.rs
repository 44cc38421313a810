//! Idempotent producers with up to five batches in flight.

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::ProduceRequest;

use super::clients::{Clients, new_producer_id, send};
use super::connections::{Connections, succeeded};
use super::events::Event;
use crate::clients::TOPIC;
use crate::support::produce;

const IN_FLIGHT_MAX: usize = 5;

impl Clients {
    /// The later batches can use the second connection, and so reach another leader or overtake the earlier ones
    /// (librdkafka#4953).
    pub async fn produce_in_pipeline(&self, mut connections: [Connections<'_>; 2], partition: i32) {
        let mut producer_id = connections[0].retry(new_producer_id).await;
        let mut sequence = 0;
        while self.continues_after(600 << partition.min(2)).await {
            if self.random.below(6) == 0 {
                producer_id = connections[0].retry(new_producer_id).await;
                sequence = 0;
            }
            let mut batches = Vec::new();
            for _ in 0..self.any_of(&[1, 2, IN_FLIGHT_MAX]) {
                let (batch, count) = self.idempotent_batch(producer_id, sequence);
                batches.push(batch);
                sequence += count;
            }
            self.deliver(&mut connections, partition, &batches).await;
        }
    }

    /// After a failure, the producer repeats one batch at a time, from the oldest on.
    async fn deliver(&self, [first, second]: &mut [Connections<'_>; 2], partition: i32, batches: &[Bytes]) {
        let (earlier, later) = batches.split_at(self.any_of(&[1, batches.len(), batches.len()]));
        let offsets = futures::join!(send_all(first, partition, earlier), send_all(second, partition, later));
        let offsets = [offsets.0, offsets.1].concat();
        for (offset, batch) in offsets.iter().zip(batches) {
            for offset in offset.iter() {
                self.add_acknowledged(partition, *offset, batch);
            }
        }
        assert!(offsets.iter().flatten().is_sorted(), "partition={partition} has reordered batches: {offsets:?}");
        let delivered = offsets.iter().take_while(|offset| offset.is_some()).count();
        self.events.add_if(batches.len() - delivered == IN_FLIGHT_MAX, Event::FiveRetries);
        for batch in &batches[delivered..] {
            second.forget_leaders();
            let offset = first.retry(async |connections| send(connections, partition, batch.clone()).await).await;
            self.add_acknowledged(partition, offset, batch);
        }
    }
}

/// Sends the batches without a wait between them. Returns the offset of each batch that succeeds.
async fn send_all(connections: &mut Connections<'_>, partition: i32, batches: &[Bytes]) -> Vec<Option<i64>> {
    let mut offsets = vec![None; batches.len()];
    connections.clients.pause(20).await;
    let Some(leader) = connections.leader(partition).await else { return offsets };
    let request = |batch: &Bytes| ProduceRequest { timeout_ms: 2_000, ..produce(TOPIC, partition, batch.clone()) };
    let responses = connections.pipeline(leader.id, &Vec::from_iter(batches.iter().map(request)), 12).await;
    let is_deposed = leader.epoch < connections.clients.history.newest_leader(TOPIC, partition).0;
    for (offset, response) in offsets.iter_mut().zip(responses.unwrap_or_default()) {
        let produced = &response.responses[0].partition_responses[0];
        if produced.error_code == ErrorCode::OutOfOrderSequenceNumber.code() {
            assert!(is_deposed, "the first attempt of a batch is out of order: partition={partition} {leader:?}");
        } else {
            *offset = succeeded("Produce", produced.error_code).map(|()| produced.base_offset);
        }
    }
    offsets
}
