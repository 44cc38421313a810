//! The committed metadata, and the listener that receives it.

use std::sync::Arc;

use metadata::{Delta, Image};

/// The committed metadata at an offset.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CommittedImage {
    /// The metadata.
    pub image: Image,
    /// The offset after the last record in the image.
    pub offset: i64,
    /// The epoch of the leader that appended that record; 0 if there is none.
    pub epoch: i32,
}

/// Receives every committed image, in order.
///
/// The task that applies committed records calls these methods and waits for them, and changes are acknowledged only
/// afterwards. Do long work elsewhere.
pub trait MetadataListener: Send + Sync {
    /// Called before the first `committed`, when this node has caught up with the quorum. The image of a new cluster
    /// contains its first records. Called again whenever a snapshot of the leader replaces the metadata: then anything
    /// may have changed.
    fn loaded(&self, image: &Arc<CommittedImage>);

    /// Called after records were committed. An empty delta means that only the offset changed.
    fn committed(&self, image: &Arc<CommittedImage>, delta: Delta);
}

/// Passes committed images to the listener.
pub(crate) struct Publisher {
    listener: Arc<dyn MetadataListener>,
    /// Whether the listener receives new images.
    has_started: bool,
    /// The offset at which this node has caught up, if it is known. The listener must not act on older metadata.
    pub(crate) start_offset: Option<i64>,
}

impl Publisher {
    pub(crate) fn new(listener: Arc<dyn MetadataListener>) -> Publisher {
        Publisher { listener, has_started: false, start_offset: None }
    }

    pub(crate) fn can_start(&self, applied_offset: i64) -> bool {
        !self.has_started && self.start_offset.is_some_and(|offset| applied_offset >= offset)
    }

    /// Passes the current image to the listener, and from now on every new image.
    pub(crate) fn start(&mut self, image: &Arc<CommittedImage>) {
        self.has_started = true;
        self.replace(image);
    }

    /// Passes an image whose differences from the previous image are unknown.
    pub(crate) fn replace(&self, image: &Arc<CommittedImage>) {
        if self.has_started {
            self.listener.loaded(image);
        }
    }

    pub(crate) fn publish(&self, image: &Arc<CommittedImage>, delta: Delta) {
        if self.has_started {
            self.listener.committed(image, delta);
        }
    }
}
