//! Loads memory into the CPU's caches before it is used.
//!
//! With hundreds of busy partitions, the state of each has left the caches before its next batch.
//! Its cache lines then arrive together, instead of one after the other.

/// Has no effect but on speed, and only on x86-64.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    #[cfg(target_arch = "x86_64")]
    for at in (0..size_of_val(value)).step_by(64) {
        use std::arch::x86_64::{_mm_prefetch, _MM_HINT_T0};
        // SAFETY: the address lies within the value, and every x86-64 processor has the instruction.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(std::ptr::from_ref(value).cast::<i8>().add(at)) };
    }
    let _ = value;
}
