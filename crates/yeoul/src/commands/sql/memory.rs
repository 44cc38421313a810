//! Leaves a broker its memory, if a query runs in the broker's container.
//!
//! At the limit of a container, the kernel can kill all its processes. So only one command runs at a time, and its
//! allocations fail before that limit. DuckDB's own `memory_limit` does not suffice, because it omits some of them.

use std::fs::{File, TryLockError};
use std::io;

use host::os;
use rustix::io::{FdFlags, fcntl_setfd};
use sql::confinement::limit_growth;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::units::size;

use crate::commands::running_brokers::running_brokers;
use crate::commands::server::container;

const REMEDY: &str = "run `yeoul sql --bootstrap-server HOST:PORT` in a separate container or pod";

/// The limits of a query beside a broker, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// For this process, which reads the topics.
    reader_bytes: u64,
    /// For DuckDB's process.
    pub duckdb_bytes: u64,
    /// The part of `duckdb_bytes` that DuckDB manages. Beyond it, DuckDB spills to files.
    pub managed_bytes: u64,
}

impl Budget {
    /// Divides the memory limit of a container. The broker keeps five eighths.
    fn of(container_bytes: u64) -> Budget {
        let duckdb_bytes = container_bytes / 4;
        Budget { reader_bytes: container_bytes / 8, duckdb_bytes, managed_bytes: duckdb_bytes / 2 }
    }
}

/// The only right to run a query in this container. It lasts until this process and DuckDB have ended.
#[derive(Debug)]
pub struct Reservation {
    /// The limits of its holder.
    pub budget: Budget,
    _lock: File,
}

/// Limits this process if it shares the memory limit of a container with a broker. Otherwise it returns `None`.
///
/// Call it after the runtime has started its threads. It fails while another command has the reservation.
pub fn reserve() -> Result<Option<Reservation>, Failure> {
    if !container::is_inside() || !host::has_memory_limit() || running_brokers().is_empty() {
        return Ok(None);
    }

    // All commands of a container have the same first process, whatever their user and their $TMPDIR.
    let lock = lock(File::open(os::proc_path("1")?)?)?;
    // DuckDB inherits the lock, because it can outlive this process.
    fcntl_setfd(&lock, FdFlags::empty()).map_err(io::Error::from)?;

    let budget = Budget::of(host::memory_bytes());
    limit_growth(budget.reader_bytes)?;
    say(format_args!(
        "This container also runs a broker, so the query gets {} to read and {} for DuckDB. For more, {REMEDY}.",
        size(budget.reader_bytes),
        size(budget.duckdb_bytes)
    ));
    Ok(Some(Reservation { budget, _lock: lock }))
}

fn lock(file: File) -> Result<File, Failure> {
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(error.into()),
        Err(TryLockError::WouldBlock) => Err(Failure::Failed(format!(
            "Another `yeoul sql` runs in this container, and the broker needs the remaining memory. \
             Wait until it ends, or {REMEDY}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use sql::scratch::Scratch;

    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_query_leaves_the_broker_five_eighths_of_its_container() {
        let expected = Budget { reader_bytes: 128 * MIB, duckdb_bytes: 256 * MIB, managed_bytes: 128 * MIB };
        assert_eq!(Budget::of(1024 * MIB), expected);

        for container_bytes in [0, 256 * MIB, 1_000_000_007, u64::MAX] {
            let budget = Budget::of(container_bytes);
            assert!(container_bytes - budget.reader_bytes - budget.duckdb_bytes >= container_bytes / 8 * 5);
        }
    }

    #[test]
    fn a_second_query_is_refused_with_the_remedy() {
        let scratch = Scratch::create("yeoul-reservation-").unwrap();
        let path = scratch.directory().join("lock");
        let _first = lock(File::create(&path).unwrap()).unwrap();

        let reason = lock(File::open(&path).unwrap()).unwrap_err().into_reason();

        assert!(reason.ends_with(REMEDY), "{reason}");
    }
}
