//! A small init, for containers that ask for one: their first process stays ours, and the program is its child. It passes signals on, clears
//! up after children that nobody waits for, and ends with the program and its exit code.
//!
//! It runs nothing and opens nothing. What it was before, a shim, is neither shown nor to be looked into.

use crate::{Error, Result, sys};

/// What it is called inside.
const NAME: &std::ffi::CStr = c"init";
/// Bytes of the kernel's masks of signals, which have all 64.
const MASK_BYTES: usize = 8;
/// Fields of `/proc/self/stat` (proc_pid_stat(5)) behind the name of the program: where arguments and environment lie.
const ARG_START_FIELD: usize = 45;

/// Returns in a new child, which is to become the program. The caller stays behind as its init.
pub fn fork_init() -> Result<()> {
    let (none, all) = (0_u64, !0_u64);
    set_signal_mask(&all);
    // Before the program is there, which could look at once. It gets its own name, and memory that can be looked into, when it begins.
    // SAFETY: plain numbers, and a constant.
    unsafe {
        libc::prctl(libc::PR_SET_DUMPABLE, 0);
        libc::prctl(libc::PR_SET_NAME, NAME.as_ptr());
    }
    // SAFETY: there is one thread.
    match unsafe { libc::fork() } {
        -1 => {
            set_signal_mask(&none);
            Err(Error::errno("start the program below its init"))
        }
        0 => {
            // A group of its own, the terminal's if there is one: what is typed there is for the program only.
            // SAFETY: plain numbers. The signal that a terminal answers with is held back.
            unsafe {
                libc::setpgid(0, 0);
                let group = libc::getpid();
                libc::ioctl(0, libc::TIOCSPGRP, &raw const group);
            }
            set_signal_mask(&none);
            Ok(())
        }
        program => {
            scrub_process();
            // SAFETY: ends without running anything of the shim's.
            unsafe { libc::_exit(supervise(program)) }
        }
    }
}

fn set_signal_mask(signals: &u64) {
    // SAFETY: the mask lives through the call. By a raw call, since the C library hides two signals of its own.
    unsafe {
        libc::syscall(
            libc::SYS_rt_sigprocmask,
            libc::SIG_SETMASK,
            std::ptr::from_ref(signals),
            std::ptr::null_mut::<u64>(),
            MASK_BYTES,
        )
    };
}

/// Until the program has ended: its exit code.
fn supervise(program: i32) -> i32 {
    loop {
        let all = !0_u64;
        // SAFETY: the mask lives through the call, and nothing else is asked for.
        let signal = unsafe {
            libc::syscall(
                libc::SYS_rt_sigtimedwait,
                &raw const all,
                std::ptr::null_mut::<libc::siginfo_t>(),
                std::ptr::null::<libc::timespec>(),
                MASK_BYTES,
            )
        };
        match i32::try_from(signal) {
            Ok(libc::SIGCHLD) => {
                if let Some(code) = reap(program) {
                    return code;
                }
            }
            // SAFETY: plain numbers; the program has not been waited for, so the number is still its own.
            Ok(signal @ 1..) => drop(unsafe { libc::kill(program, signal) }),
            _ => {}
        }
    }
}

/// Clears up after all that have ended: the program's exit code, if it is among them.
fn reap(program: i32) -> Option<i32> {
    loop {
        let mut status = 0;
        // SAFETY: the status lives through the call.
        match unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) } {
            ended if ended == program => return Some(sys::exit_code(status)),
            ended if ended > 0 => {}
            _ => return None,
        }
    }
}

/// Lets go of every file but the three streams, and of what it was called.
fn scrub_process() {
    // SAFETY: plain numbers. Where processes are the server's, orphans come here only when that is asked for.
    unsafe {
        libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0);
        libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1);
    }
    let about = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = about.rsplit(')').next().unwrap_or_default().split_whitespace().skip(ARG_START_FIELD);
    let places: Vec<usize> = fields.take(4).filter_map(|field| field.parse().ok()).collect();
    if let [arguments, arguments_end, environment, environment_end] = places[..]
        && 0 < arguments
        && arguments + NAME.count_bytes() < arguments_end
        && environment <= environment_end
    {
        // SAFETY: the kernel's own word on where they lie in our memory, which is ours to write; nobody reads them here any more.
        unsafe {
            std::ptr::write_bytes(arguments as *mut u8, 0, arguments_end - arguments);
            std::ptr::write_bytes(environment as *mut u8, 0, environment_end - environment);
            std::ptr::copy_nonoverlapping(NAME.as_ptr().cast::<u8>(), arguments as *mut u8, NAME.count_bytes());
        }
    }
}
