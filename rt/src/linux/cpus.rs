//! The CPUs that this process may use, from its affinity mask. The mask includes the effect of
//! cpusets and taskset.

/// The CPUs of this thread's mask, in order. Empty if the kernel does not provide it.
pub(crate) fn allowed() -> Vec<usize> {
    // SAFETY: an all-zero set is valid.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    let size = std::mem::size_of::<libc::cpu_set_t>();
    // SAFETY: `set` is valid for `size` bytes; 0 means this thread.
    if unsafe { libc::sched_getaffinity(0, size, &mut set) } != 0 {
        return Vec::new();
    }
    // SAFETY: the numbers are below the size of the set.
    let in_set = |cpu: &usize| unsafe { libc::CPU_ISSET(*cpu, &set) };
    (0..libc::CPU_SETSIZE as usize).filter(in_set).collect()
}

/// Lets this thread run on all of `cpus`. A thread inherits the binding of the shard that starts
/// it, and blocking work must not compete with that shard for its CPU.
pub(crate) fn allow(cpus: &[usize]) {
    // SAFETY: an all-zero set is valid.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    for cpu in cpus.iter().filter(|cpu| **cpu < libc::CPU_SETSIZE as usize) {
        // SAFETY: the number is below the size of the set.
        unsafe { libc::CPU_SET(*cpu, &mut set) };
    }
    // This fails if none of these CPUs is left. The inherited binding then stays.
    // SAFETY: `set` is valid for its size; 0 means this thread.
    unsafe { libc::sched_setaffinity(0, std::mem::size_of::<libc::cpu_set_t>(), &set) };
}

/// Gives this thread the lowest priority, so that any other thread preempts it at once.
pub(crate) fn run_last() {
    // If a seccomp profile refuses this, the thread keeps its priority.
    // SAFETY: all-zero is a valid value of this plain structure; 0 means this thread.
    unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) };
}
