//! Layer 5: the log directories, and the work on their logs that is the same for leaders and followers. The crate
//! [`storage`] has the logs.
//!
//! | module | task |
//! |---|---|
//! | `directories`, `replica_log` | choose the directory of a partition, and find its log |
//! | `log_settings` | converts settings for `storage` (pure) |
//! | `acknowledgements`, `writes_in_place` | wait for the journal, or write it on an idle broker |
//! | `producer_memory`, `producer_expiry` | limit and expire the producer ids in the logs |
//! | `retention`, `journal_watch` | tasks that delete old records, and that report a stuck journal |

pub(crate) mod acknowledgements;
pub(crate) mod directories;
pub(crate) mod journal_watch;
pub(crate) mod log_settings;
pub(crate) mod producer_expiry;
pub(crate) mod producer_memory;
pub(crate) mod replica_log;
pub(crate) mod retention;
mod writes_in_place;

use std::sync::Arc;

use directories::Directories;
use producer_memory::ProducerMemory;

/// The log directories of a broker, and the state that belongs to all their logs.
pub(crate) struct LogDirs {
    pub(crate) directories: Arc<Directories>,
    pub(crate) producers: ProducerMemory,
}
