//! Limits the arenas of glibc's allocator.
//!
//! By default, nearly every thread has its own arena, and each arena keeps the memory of its largest burst. For
//! measurements, see `bench/README.md`.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

const VARIABLE: &str = "MALLOC_ARENA_MAX";
const CORES_PER_ARENA: usize = 2;

/// Replaces this process with the same program, because glibc reads the limit only at the start. Returns if the limit
/// is set already, or if the replacement fails.
pub fn limit_arenas() {
    if let Some(mut command) = command_with_limit() {
        let _ = command.exec();
    }
}

fn command_with_limit() -> Option<Command> {
    if !cfg!(target_env = "gnu") || std::env::var_os(VARIABLE).is_some() {
        return None;
    }

    let arenas = std::thread::available_parallelism().ok()?.get().div_ceil(CORES_PER_ARENA);
    let program = std::env::current_exe().ok().filter(|path| !is_loader(path))?;
    let mut command = Command::new(program);
    let mut words = std::env::args_os();
    command.arg0(words.next()?).args(words).env(VARIABLE, arenas.to_string());
    Some(command)
}

/// After a start such as `ld-linux-x86-64.so.2 ./yeoul`, the executable is the dynamic loader.
fn is_loader(program: &Path) -> bool {
    program.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"ld-"))
}
