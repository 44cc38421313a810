//! The requests with which Yeoul's commands get findings for which Kafka's protocol has no request.
//! `schemas/reports.txt` has their messages.
//!
//! ApiVersions lists them only for the client id [`REPORT_CLIENT_ID`], and a connection sends only listed requests.
//! Other clients therefore never see them, and Apache Kafka never receives them.

use protocol::{Message, Request};

use crate::error::check;
use crate::{ClientError, Connection};

/// The client id of the connections for Yeoul's own requests.
pub const REPORT_CLIENT_ID: &str = "yeoul-report";

impl Connection {
    /// Returns a report of this connection's broker, or `None` if that is Apache Kafka or a version of Yeoul without
    /// this request. Opens a second connection for it.
    ///
    /// # Errors
    /// Those of [`Connection::open`] and [`Connection::call`], or [`ClientError::Refused`] with the error code of the
    /// response.
    pub async fn report<R: Request>(&self, request: &R) -> Result<Option<R::Response>, ClientError> {
        let connection = self.open_as(REPORT_CLIENT_ID).await?;
        if connection.version::<R>(0).is_err() {
            return Ok(None);
        }

        let response = connection.call(request).await?;
        check(response.error_code(), None)?;
        Ok(Some(response))
    }
}
