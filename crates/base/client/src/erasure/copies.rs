//! Tells the cluster about a copy of records.

use protocol::messages::ConfirmErasureRequest;
use tokio::time::Instant;

use crate::error::check;
use crate::{ClientError, Cluster};

impl Cluster {
    /// Makes the receipts of later erasures in `source` name `target`. Call it before the copy.
    /// It does nothing with Apache Kafka.
    ///
    /// # Errors
    /// A topic is missing, the client may not read `source` or write `target`, or the controller stays unreachable.
    pub async fn register_copy(&mut self, source: &str, target: &str) -> Result<(), ClientError> {
        let request = ConfirmErasureRequest::of_copy(-1, source, target);
        let deadline = Instant::now() + self.options().retry_for;
        loop {
            match self.register_once(&request).await {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                outcome => return outcome,
            }
        }
    }

    async fn register_once(&mut self, request: &ConfirmErasureRequest) -> Result<(), ClientError> {
        let connection = self.erasure_connection().await?;
        if connection.version::<ConfirmErasureRequest>(0).is_err() {
            return Ok(());
        }

        let response = connection.call(request).await?;
        check(response.error_code, response.error_message.as_deref())
    }
}
