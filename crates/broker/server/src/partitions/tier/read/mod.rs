//! Reads the store. Nothing here changes it.
//!
//! | module | task |
//! |---|---|
//! | `downloads` | loads manifests, indexes and chunks in the background, and caches them |
//! | `reader` | the records below the local start |
//! | `lookup` | their offsets by timestamp and by leader epoch |
//! | `salvage` | reads the copy for a repair |

pub(super) mod downloads;
pub(super) mod lookup;
pub(super) mod reader;
pub(crate) mod salvage;
