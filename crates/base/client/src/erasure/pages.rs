//! Joins the pages of DescribeErasures (pure).

use protocol::Uuid;
use protocol::messages::{DescribeErasuresRequest, DescribeErasuresResponse, DescribedErasure};

/// A listing in progress. It gets each erasure that exists from its first request to its last.
pub struct Pages {
    next: Option<DescribeErasuresRequest>,
    erasures: Vec<DescribedErasure>,
}

impl Pages {
    /// The id zero selects all erasures.
    pub fn new(erasure_id: Uuid, include_entries: bool) -> Pages {
        let first = DescribeErasuresRequest { erasure_id, include_entries, is_paged: true, ..Default::default() };
        Pages { next: Some(first), erasures: Vec::new() }
    }

    /// Returns the next request, or `None` after the last page.
    pub fn request(&self) -> Option<&DescribeErasuresRequest> {
        self.next.as_ref()
    }

    /// Adds a response without an error.
    pub fn accept(&mut self, response: DescribeErasuresResponse) {
        let cursor = response.next_cursor;
        self.next = match self.next.take() {
            Some(request) if !cursor.is_zero() => Some(DescribeErasuresRequest { cursor, ..request }),
            _ => None,
        };
        self.erasures.extend(response.erasures);
    }

    /// Returns the erasures, the oldest first.
    pub fn finish(mut self) -> Vec<DescribedErasure> {
        self.erasures.sort_by_key(|erasure| erasure.request.time_ms);
        self.erasures
    }
}
