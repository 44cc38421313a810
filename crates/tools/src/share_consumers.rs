//! The warnings of the tools that consume in a share group.

use client::{AcknowledgeOutcome, ClientError, ShareConsumer};

/// Logs the acknowledgements that failed.
pub fn warn_of_failures(outcomes: Vec<AcknowledgeOutcome>) {
    for AcknowledgeOutcome { topic, partition, result, .. } in outcomes {
        if let Err(error) = result {
            tracing::warn!(
                "cannot acknowledge records of {topic}-{partition}, so the group can deliver them again: {error}"
            );
        }
    }
}

/// Sends the last acknowledgements, logs their failures, and leaves the group.
pub async fn close(consumer: ShareConsumer) -> Result<(), ClientError> {
    let (outcomes, left) = consumer.close().await;
    warn_of_failures(outcomes);
    left
}
