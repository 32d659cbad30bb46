//! Processes on a host that gives them less: no io_uring, little locked memory, few CPUs.
//!
//! Each function changes the child between fork and exec, and needs no privileges.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{setrlimit, Resource, Rlimit};

/// The numbers of io_uring_setup and io_uring_register on every architecture; io_uring_enter is between.
const IO_URING_CALLS: (u32, u32) = (425, 427);

/// As in Docker's default profile: the calls of io_uring fail with EPERM.
pub fn refuse_io_uring(command: &mut Command) {
    filter_io_uring(command, libc::SECCOMP_RET_ERRNO | libc::EPERM as u32);
}

/// As with `SystemCallFilter=` of systemd: a call of io_uring ends the process.
pub fn kill_at_io_uring(command: &mut Command) {
    filter_io_uring(command, libc::SECCOMP_RET_KILL_PROCESS);
}

fn filter_io_uring(command: &mut Command, action: u32) {
    let step = |code: u32, k, jt, jf| libc::sock_filter { code: code as u16, jt, jf, k };
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JGT, IO_URING_CALLS.1, 1, 0),
        step(libc::BPF_JMP | libc::BPF_JGE, IO_URING_CALLS.0, 1, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
        step(libc::BPF_RET, action, 0, 0),
    ];
    let install = move || {
        let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
        let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
        // SAFETY: the program and its steps outlive the calls.
        unsafe {
            done(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_u64, 0_u64, 0_u64, 0_u64))?;
            done(libc::prctl(libc::PR_SET_SECCOMP, mode, &program))
        }
    };
    // SAFETY: the closure makes only system calls.
    unsafe { command.pre_exec(install) };
}

/// Makes allocations fail beyond this much writable memory.
pub fn limit_memory(command: &mut Command, bytes: u64) {
    limit(command, Resource::Data, bytes);
}

pub fn limit_open_files(command: &mut Command, files: u64) {
    limit(command, Resource::Nofile, files);
}

fn limit(command: &mut Command, resource: Resource, most: u64) {
    let limit = Rlimit { current: Some(most), maximum: Some(most) };
    // SAFETY: the closure makes only a system call.
    unsafe { command.pre_exec(move || Ok(setrlimit(resource, limit)?)) };
}

/// Sets both limits of locked memory to at most `bytes`, and takes the capability that exempts root.
pub fn limit_locked_memory(command: &mut Command, bytes: u64) {
    const CAP_IPC_LOCK: u64 = 14;
    let hard = rustix::process::getrlimit(rustix::process::Resource::Memlock).maximum;
    let bytes = bytes.min(hard.unwrap_or(u64::MAX));
    let limit = libc::rlimit { rlim_cur: bytes, rlim_max: bytes };
    // SAFETY: the closure makes only system calls, and `limit` outlives them.
    unsafe {
        command.pre_exec(move || {
            // This fails for other users, who do not have the capability.
            libc::prctl(libc::PR_CAPBSET_DROP, CAP_IPC_LOCK, 0_u64, 0_u64, 0_u64);
            done(libc::setrlimit(libc::RLIMIT_MEMLOCK, &limit))
        })
    };
}

/// Takes the capabilities that exempt root from the permissions of files.
pub fn obey_permissions(command: &mut Command) {
    const CAP_DAC_OVERRIDE: u64 = 1;
    const CAP_DAC_READ_SEARCH: u64 = 2;
    // SAFETY: the closure makes only system calls.
    unsafe {
        command.pre_exec(|| {
            for capability in [CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH] {
                // This fails for other users, who do not have it.
                libc::prctl(libc::PR_CAPBSET_DROP, capability, 0_u64, 0_u64, 0_u64);
            }
            Ok(())
        })
    };
}

/// Lets the process use only these CPUs.
pub fn allow_cpus(command: &mut Command, cpus: &[usize]) {
    // SAFETY: an all-zero set is valid, the closure makes only a system call, and `set` outlives it.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cpus.iter().for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
        command.pre_exec(move || done(libc::sched_setaffinity(0, size_of_val(&set), &set)));
    }
}

fn done(result: libc::c_int) -> io::Result<()> {
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
