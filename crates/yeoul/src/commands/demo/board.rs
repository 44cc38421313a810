//! Keeps the views of the shop's live board current, with `yeoul views run` as a child process.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::time::sleep;
use yeoul_tools::terminal::failure::Failure;

/// The pause between two searches for DuckDB, and between two checks of the child.
const PAUSE: Duration = Duration::from_secs(2);

/// Dropping it ends the process.
struct Runner(Child);

impl Drop for Runner {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Dropping the future ends the child, whose files are in the new `directory`.
/// The rest of the demo also works without it.
pub async fn run(address: String, directory: PathBuf) {
    // The visitor can install DuckDB while the demo runs.
    while sql::program::find().is_none() {
        sleep(PAUSE).await;
    }
    let reason = run_views(&address, &directory).await.unwrap_or_else(Failure::into_reason);
    tracing::warn!("the shop's board has stopped: {reason}");
}

/// Returns why the child has ended.
async fn run_views(address: &str, directory: &Path) -> Result<String, Failure> {
    fs::create_dir(directory)?;
    let [file, log] = ["board.sql", "board.log"].map(|name| directory.join(name));
    fs::write(&file, console::shop::VIEWS)?;

    let mut command = Command::new(std::env::current_exe()?);
    command.args(["views", "run"]).arg(&file).args(["--bootstrap-server", address]).env("TMPDIR", directory);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?);
    let mut runner = Runner(command.process_group(0).spawn()?);

    // The input of this shell ends with the demo, also after `kill -9`. It then ends the runner's process group.
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "read line; kill -s KILL 0"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    let _guard = shell.process_group(runner.0.id().cast_signed()).spawn();

    loop {
        if let Some(status) = runner.0.try_wait()? {
            return Ok(format!("{status}. {}", fs::read_to_string(&log)?.trim()));
        }
        sleep(PAUSE).await;
    }
}
