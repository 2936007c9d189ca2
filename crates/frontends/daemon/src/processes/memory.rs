//! Returns freed memory to the kernel. Otherwise a process keeps the size that its largest backup or listing gave it.

use std::time::Duration;

/// The value of malloc's mmap and trim thresholds, in bytes. A larger allocation, or more free space at the end of a heap, goes
/// back to the kernel at once when it is freed. By default glibc raises these thresholds over time, up to 32 and 64 MiB.
const THRESHOLD: libc::c_int = 2 << 20;
const MIN_TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// A trim locks the heap, so the interval after it is at least this multiple of its duration.
const INTERVAL_PER_TRIM: u32 = 500;

/// Sets glibc's thresholds, and starts a thread that releases the free pages between blocks in use.
pub fn start_trimming() {
    for parameter in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: the function takes no pointers, and locks the heap.
        unsafe { libc::mallopt(parameter, THRESHOLD) };
    }
    if let Err(error) = std::thread::Builder::new().name("trim".to_owned()).stack_size(128 << 10).spawn(trim_forever) {
        tracing::warn!(%error, "cannot start the thread that releases freed memory");
    }
}

fn trim_forever() {
    let mut took = Duration::ZERO;
    loop {
        std::thread::sleep(MIN_TRIM_INTERVAL.max(took * INTERVAL_PER_TRIM));
        let began = base::env::instant();
        // SAFETY: the function takes no pointers, and locks each heap.
        unsafe { libc::malloc_trim(0) };
        took = began.elapsed();
    }
}
