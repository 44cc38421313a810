//! Conditional writes to a topic with `yeoul.put.enable`. `lookup::put` has the rule.
//!
//! 1. The receiving broker passes a put to the leader (`request`).
//! 2. The leader decides and appends the waiting puts, one round at a time (`rounds`).
//!    A round need not wait for the commit of the previous one (`uncommitted`).
//! 3. The same rounds run the puts that values have stored for their expiry (`expiries`).
//!
//! An [`Obstacle`] always means that the attempt has appended nothing, and never will. Nothing else permits another
//! attempt. Only `REQUEST_TIMED_OUT` says that a put may be written.

mod appends;
mod expiries;
pub(crate) mod json;
mod reads;
mod request;
mod rounds;
mod uncommitted;

use std::sync::atomic::{AtomicU64, Ordering};

use lookup::Obstacle;
use lookup::put::InvalidField;
use protocol::ErrorCode;
use protocol::messages::{PutValuesRequest, PutValuesResponse};

pub(super) use expiries::count_expiries;
pub(crate) use request::{Sender, answer_forwarded, put};
pub(super) use rounds::{Waiter, run};

const CHANGING: &str = "the topic or its setting yeoul.put.enable is changing";

/// The outcome of one attempt.
type Attempt = Result<PutValuesResponse, Obstacle>;

/// The valid puts of this broker's clients, by their answers.
#[derive(Default)]
pub(crate) struct PutCounts {
    pub(crate) written: AtomicU64,
    /// A condition has failed.
    pub(crate) refused: AtomicU64,
    /// An obstacle has lasted, so nothing was written.
    pub(crate) unavailable: AtomicU64,
    /// The put may be written.
    pub(crate) unknown: AtomicU64,
}

impl PutCounts {
    fn add(&self, response: &PutValuesResponse) {
        let count = match ErrorCode::from(response.error_code) {
            ErrorCode::None => &self.written,
            ErrorCode::PolicyViolation => &self.refused,
            ErrorCode::LeaderNotAvailable | ErrorCode::BrokerNotAvailable => &self.unavailable,
            ErrorCode::RequestTimedOut => &self.unknown,
            _ => return,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

/// Checks the form of a put.
///
/// # Errors
/// The first invalid field.
pub fn validate_put(request: &PutValuesRequest) -> Result<(), InvalidField> {
    let mut reader = columns::Reader::default();
    lookup::put::validate(request, |key| *reader.normal_key(key.as_bytes()) == *key.as_bytes())
}

/// Returns the response for a put that is certain not to be written. `reason` is an English clause.
pub(crate) fn not_written(error: ErrorCode, reason: &str) -> PutValuesResponse {
    failure(error, format!("Nothing was written: {reason}"))
}

/// Returns the response for a put that may be written.
fn unknown_outcome(reason: &str) -> PutValuesResponse {
    let advice = "Repeat it only with the same id, or if a condition such as if_absent prevents a second write";
    failure(ErrorCode::RequestTimedOut, format!("The put may be written, even later: {reason}. {advice}"))
}

fn failure(error: ErrorCode, message: String) -> PutValuesResponse {
    PutValuesResponse { error_code: error.code(), error_message: Some(message), ..PutValuesResponse::default() }
}
