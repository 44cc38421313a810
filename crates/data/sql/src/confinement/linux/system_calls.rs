//! The system calls that a confined DuckDB may use. All others fail with ENOSYS.
//!
//! The list has no call that opens a socket, starts a thread or a process, reaches another process, or changes the
//! attributes of a file.

use std::collections::BTreeMap;

use libc::{c_int, c_long};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

/// Landlock decides which files these calls can open, run and remove.
const FILES: &[c_long] = &[
    libc::SYS_close,
    libc::SYS_execve,
    libc::SYS_faccessat,
    libc::SYS_fdatasync,
    libc::SYS_fstat,
    libc::SYS_fsync,
    libc::SYS_ftruncate,
    libc::SYS_getcwd,
    libc::SYS_getdents64,
    libc::SYS_lseek,
    libc::SYS_newfstatat,
    libc::SYS_pread64,
    libc::SYS_pwrite64,
    libc::SYS_read,
    libc::SYS_readlinkat,
    libc::SYS_readv,
    libc::SYS_statx,
    libc::SYS_unlinkat,
    libc::SYS_write,
    libc::SYS_writev,
];

/// These calls affect only the process itself.
const OWN_PROCESS: &[c_long] = &[
    libc::SYS_brk,
    libc::SYS_clock_getres,
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_exit,
    libc::SYS_exit_group,
    libc::SYS_futex,
    libc::SYS_getcpu,
    libc::SYS_getegid,
    libc::SYS_geteuid,
    libc::SYS_getgid,
    libc::SYS_getpid,
    libc::SYS_getrandom,
    libc::SYS_getrusage,
    libc::SYS_gettid,
    libc::SYS_gettimeofday,
    libc::SYS_getuid,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_nanosleep,
    libc::SYS_restart_syscall,
    libc::SYS_rseq,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sched_getaffinity,
    libc::SYS_sched_yield,
    libc::SYS_set_robust_list,
    libc::SYS_set_tid_address,
    libc::SYS_sigaltstack,
    libc::SYS_sysinfo,
    libc::SYS_uname,
];

/// The calls that newer architectures lack.
#[cfg(target_arch = "x86_64")]
const LEGACY: &[c_long] = &[
    libc::SYS_access,
    libc::SYS_arch_prctl,
    libc::SYS_lstat,
    libc::SYS_readlink,
    libc::SYS_stat,
    libc::SYS_time,
    libc::SYS_unlink,
];
#[cfg(not(target_arch = "x86_64"))]
const LEGACY: &[c_long] = &[];

/// A call is permitted if any of its rules matches, or if it has no rules.
type Rules = Result<Vec<SeccompRule>, BackendError>;

/// Applies the filter to this thread and to the program that replaces it.
pub(crate) fn restrict() -> Result<(), seccompiler::Error> {
    let mut calls = calls_with_rules()?;
    calls.extend([FILES, OWN_PROCESS, LEGACY].concat().into_iter().map(|call| (call, Vec::new())));
    // After ENOSYS, the C library tries an older call, and DuckDB works without further threads.
    let otherwise = SeccompAction::Errno(libc::ENOSYS.cast_unsigned());
    let filter = SeccompFilter::new(calls, otherwise, SeccompAction::Allow, std::env::consts::ARCH.try_into()?)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)
}

fn calls_with_rules() -> Result<BTreeMap<c_long, Vec<SeccompRule>>, BackendError> {
    let no_new_limit = SeccompCondition::new(2, SeccompCmpArgLen::Qword, SeccompCmpOp::Eq, 0)?;
    Ok(BTreeMap::from([
        // With F_SETOWN, a file could send signals to another process.
        (libc::SYS_fcntl, any_of(1, !0, &[libc::F_GETFD, libc::F_SETFD, libc::F_GETFL, libc::F_SETLK])?),
        // Advice from 64 upwards includes MADV_HWPOISON, with which root removes memory from the machine.
        (libc::SYS_madvise, any_of(2, !63, &[0])?),
        // The limit for data ignores shared memory and stacks.
        (libc::SYS_mmap, any_of(3, libc::MAP_SHARED | libc::MAP_GROWSDOWN, &[0])?),
        #[cfg(target_arch = "x86_64")]
        (libc::SYS_open, open_flags(1)?),
        (libc::SYS_openat, open_flags(2)?),
        (libc::SYS_prlimit64, vec![SeccompRule::new(vec![no_new_limit])?]),
        // `abort` sends a signal to its own process.
        (libc::SYS_tgkill, any_of(0, !0, &[std::process::id().cast_signed()])?),
    ]))
}

/// Before Linux 6.2, Landlock permits O_TRUNC for a file that is not opened for writing.
fn open_flags(argument: u8) -> Rules {
    let mut rules = any_of(argument, libc::O_ACCMODE, &[libc::O_WRONLY, libc::O_RDWR])?;
    rules.extend(any_of(argument, libc::O_ACCMODE | libc::O_TRUNC, &[libc::O_RDONLY])?);
    Ok(rules)
}

/// Permits a call if the bits of `mask` in an argument have any of these values.
fn any_of(argument: u8, mask: c_int, values: &[c_int]) -> Rules {
    let bits = |value: c_int| u64::from(value.cast_unsigned());
    let rule = |value: &c_int| {
        let comparison = SeccompCmpOp::MaskedEq(bits(mask));
        SeccompRule::new(vec![SeccompCondition::new(argument, SeccompCmpArgLen::Dword, comparison, bits(*value))?])
    };
    values.iter().map(rule).collect()
}
