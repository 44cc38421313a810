//! Metrics of the audit trail.

use std::sync::atomic::Ordering;

use super::family::{Family, Value};
use crate::security::audit::AuditTrail;

pub(super) fn of_trail(trail: &AuditTrail) -> [Family; 3] {
    let progress = &trail.progress;
    [
        Family::counter("yeoul_audit_lines", "Lines written to the audit trail")
            .with(Vec::new(), Value::Counter(progress.written_lines.load(Ordering::Relaxed))),
        Family::counter("yeoul_audit_lost_requests", "Requests whose audit entries are missing or incomplete")
            .with(Vec::new(), Value::Counter(progress.lost_requests.load(Ordering::Relaxed))),
        Family::gauge("yeoul_audit_failing", "1 while the audit trail cannot be written")
            .with(Vec::new(), Value::flag(progress.is_failing.load(Ordering::Relaxed))),
    ]
}
