//! Finds busy loops. The simulated time advances only when all tasks wait, so no simulated timeout can end such a loop.

use std::io::{Write, stderr};
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use std::{fs, process, thread};

/// The limit is CPU time, so that an overloaded machine does not reach it.
const CPU_TIME_MAX: Duration = Duration::from_secs(60);
/// The unit of CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Runs a simulation. If it spins, prints the hint and ends all tests, because nothing can interrupt a single thread.
pub fn exit_if_spinning<T>(hint: &str, simulation: impl FnOnce() -> T) -> T {
    let exit = || {
        // The test harness would capture and lose the output of `eprintln`.
        let _ = writeln!(stderr(), "a simulation spins: it has used {CPU_TIME_MAX:?} of CPU time\n{hint}");
        process::exit(1)
    };
    watch(CPU_TIME_MAX, exit, simulation)
}

fn watch<T>(cpu_time_max: Duration, alarm: impl FnOnce() + Send, work: impl FnOnce() -> T) -> T {
    // Other systems have no such file, so only a timeout ends a busy loop there.
    let Ok(stat) = host::os::proc_path("thread-self/stat") else { return work() };
    let stat = fs::canonicalize(stat).expect("Linux describes each thread");
    let deadline = cpu_time(&stat) + cpu_time_max;
    thread::scope(|scope| {
        let (_working, ended) = channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(cpu_time_max / 10) == Err(RecvTimeoutError::Timeout) {
                if cpu_time(&stat) > deadline {
                    return alarm();
                }
            }
        });
        work()
    })
}

/// Reads `utime`, the twelfth field after the thread's name.
fn cpu_time(stat: &Path) -> Duration {
    let stat = fs::read_to_string(stat).expect("the thread exists");
    let ticks = stat.rsplit(')').next().and_then(|fields| fields.split_whitespace().nth(11)?.parse::<u32>().ok());
    TICK * ticks.expect("the file has the format of proc_pid_stat(5)")
}

#[test]
#[cfg(target_os = "linux")]
fn a_busy_loop_is_found() {
    let alarm = std::sync::Once::new();
    watch(TICK, || alarm.call_once(|| ()), || while !alarm.is_completed() {});
}
