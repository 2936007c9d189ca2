//! Reads process information from `/proc` (proc_pid_status(5)). All pids are in the host's PID namespace.

use std::fs;

/// Returns the children of a process. On a kernel without `CONFIG_PROC_CHILDREN`, this scans the parent pids of all processes.
pub fn children(parent: i32) -> Vec<i32> {
    if let Ok(text) = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")) {
        return text.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    }
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let numbers = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    numbers.filter(|pid| status_field(*pid, "PPid:").as_deref() == Some(parent.to_string().as_str())).collect()
}

/// Returns the value of one field of `/proc/<pid>/status` (proc_pid_status(5)).
pub fn status_field(pid: i32, name: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)).map(|rest| rest.trim().to_owned())
}

/// Returns the children of a process that are in a nested PID namespace, that is, in a container.
pub fn nested_children(parent: i32) -> Vec<i32> {
    let inside = |child: &i32| status_field(*child, "NSpid:").is_some_and(|numbers| numbers.split_whitespace().count() > 1);
    children(parent).into_iter().filter(inside).collect()
}

/// Whether the process was started with this `KEY=value` entry in its environment.
pub fn has_variable(pid: i32, variable: &str) -> bool {
    let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|one| one == variable.as_bytes())
}

/// Returns a process and all its descendants.
pub fn process_tree(first: i32) -> Vec<i32> {
    let mut all = vec![first];
    let mut next = 0;
    while let Some(parent) = all.get(next).copied() {
        all.extend(children(parent));
        next += 1;
    }
    all
}

/// Whether a signal would reach a process that is pid 1 of its namespace. That is the case if the process handles or blocks the
/// signal, or is waiting in `sigtimedwait`, during which `/proc` does not show the signal as blocked.
pub fn accepts_signal(main: i32, signal: i32) -> bool {
    let waits = || {
        let call = fs::read_to_string(format!("/proc/{main}/syscall")).unwrap_or_default();
        call.split(' ').next() == Some(libc::SYS_rt_sigtimedwait.to_string().as_str())
    };
    let shown = || {
        ["SigCgt:", "SigBlk:"].into_iter().any(|name| status_field(main, name).is_some_and(|mask| mask_contains(&mask, signal)))
    };
    // Check the masks again, because the process may have left `sigtimedwait` between the first two checks.
    shown() || waits() || shown()
}

/// The signals whose default action does not terminate a process (signal(7)).
const NON_FATAL_SIGNALS: [i32; 8] =
    [libc::SIGCHLD, libc::SIGCONT, libc::SIGURG, libc::SIGWINCH, libc::SIGSTOP, libc::SIGTSTP, libc::SIGTTIN, libc::SIGTTOU];

/// Whether the process survives this signal only because it is pid 1 of a container. The kernel discards unhandled signals to pid
/// 1 (pid_namespaces(7)), even those that would terminate any other process.
pub fn is_immune_as_init(pid: i32, signal: i32) -> bool {
    let numbers = status_field(pid, "NSpid:").unwrap_or_default();
    let first = numbers.split_whitespace().count() > 1 && numbers.split_whitespace().last() == Some("1");
    let ignored = || status_field(pid, "SigIgn:").is_some_and(|mask| mask_contains(&mask, signal));
    first && signal != libc::SIGKILL && !NON_FATAL_SIGNALS.contains(&signal) && !ignored() && !accepts_signal(pid, signal)
}

/// Whether a hexadecimal signal mask from `/proc` contains the signal.
fn mask_contains(mask: &str, signal: i32) -> bool {
    u64::from_str_radix(mask, 16).is_ok_and(|mask| mask >> (signal - 1) & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_process_in_sigtimedwait_accepts_signals() {
        // SAFETY: the child only makes system calls, and exits when the parent signals it.
        let child = unsafe {
            match libc::fork() {
                0 => {
                    let mut set = std::mem::zeroed::<libc::sigset_t>();
                    libc::sigaddset(&raw mut set, libc::SIGUSR2);
                    libc::sigprocmask(libc::SIG_SETMASK, &raw const set, std::ptr::null_mut());
                    libc::sigwaitinfo(&raw const set, std::ptr::null_mut());
                    libc::_exit(0)
                }
                child => child,
            }
        };
        let begin = base::env::instant();
        let waits = || fs::read_to_string(format!("/proc/{child}/wchan")).is_ok_and(|at| at.contains("sigtimedwait"));
        while !waits() && begin.elapsed() < Duration::from_secs(20) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let (open, deaf) = (accepts_signal(child, libc::SIGUSR2), accepts_signal(i32::MAX, libc::SIGUSR2));
        // SAFETY: the pid is our own child's, and the status pointer may be null.
        unsafe {
            libc::kill(child, libc::SIGUSR2);
            libc::waitpid(child, std::ptr::null_mut(), 0)
        };
        assert!(open && !deaf);
    }

    #[test]
    fn signal_masks_are_parsed_and_only_pid_1_is_immune() {
        assert!(
            mask_contains("0000000000004000", libc::SIGTERM)
                && !mask_contains("0000000000004000", libc::SIGINT)
                && !mask_contains("", 1)
        );
        assert!(!is_immune_as_init(i32::try_from(std::process::id()).unwrap(), libc::SIGTERM));
        assert!(!is_immune_as_init(i32::MAX, libc::SIGTERM));
    }
}
