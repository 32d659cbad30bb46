//! The resource limits of this process (`getrlimit(2)`).

use std::io;

pub(crate) struct Limit {
    pub(crate) soft: u64,
    pub(crate) hard: u64,
}

pub(crate) fn limit(resource: libc::__rlimit_resource_t) -> io::Result<Limit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is valid for writes.
    if unsafe { libc::getrlimit(resource, &mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(Limit { soft: limit.rlim_cur, hard: limit.rlim_max })
}

/// Raises the soft limit to the hard one, and returns it.
pub(crate) fn raise(resource: libc::__rlimit_resource_t) -> io::Result<u64> {
    let Limit { soft, hard } = limit(resource)?;
    if soft >= hard {
        return Ok(soft);
    }
    let wanted = libc::rlimit { rlim_cur: hard, rlim_max: hard };
    // SAFETY: `wanted` is valid for the call.
    if unsafe { libc::setrlimit(resource, &wanted) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(hard)
}

/// Raises the limit of locked memory as far as it may, and returns it in bytes; 0 if it is unknown.
pub(crate) fn raise_locked_memory() -> u64 {
    let unchanged = |_| limit(libc::RLIMIT_MEMLOCK).map(|limit| limit.soft);
    raise(libc::RLIMIT_MEMLOCK).or_else(unchanged).unwrap_or(0)
}
