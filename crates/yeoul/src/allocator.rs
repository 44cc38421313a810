//! The allocator of the program. `docs/internals/decisions/libraries.md#the-allocator` has the reasons.

use std::ffi::c_long;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use sql::confinement::LIMITABLE_HEAP;

const TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// A larger block returns to the system when it is freed.
const KEPT_BLOCK_KIB_MAX: c_long = 4096;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// By default, blocks of up to 32 MiB stay for seconds. Large requests could then exceed the broker's memory budget.
pub fn return_large_blocks_at_once() {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_immediate_size, KEPT_BLOCK_KIB_MAX);
}

/// Returns the freed memory to the system from time to time. An idle process would keep that of its last burst.
pub async fn trim_regularly() {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        mimalloc::collect(true);
    }
}

/// Replaces this process with the same command, unless it has started with [`LIMITABLE_HEAP`].
pub fn restart_for_limit() -> io::Result<()> {
    let (variable, value) = LIMITABLE_HEAP;
    if std::env::var_os(variable).is_some_and(|current| current == value) {
        return Ok(());
    }

    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_default();
    Err(Command::new(host::os::running_program()?).arg0(name).args(words).env(variable, value).exec())
}
