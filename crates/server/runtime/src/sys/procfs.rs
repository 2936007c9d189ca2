//! Reads process information from `/proc` (proc_pid_status(5)). All pids are in the host's PID namespace.

use model::stream::ContainerProcess;
use std::{fs, io::Read as _};

/// The number of bytes of a command line that are read. The process chooses its length.
const COMMAND_MAX: u64 = 4096;
/// The unit of the times in `/proc`, which is the same on all supported architectures.
const TICKS_PER_SECOND: u64 = 100;

/// Describes a process, unless it has gone.
pub fn describe(pid: i32) -> Option<ContainerProcess> {
    const PARENT: usize = 4;
    const USER_TIME: usize = 14;
    const SYSTEM_TIME: usize = 15;
    // The program's name need not be UTF-8.
    let read = |file: &str| {
        let mut bytes = Vec::new();
        fs::File::open(format!("/proc/{pid}/{file}")).ok()?.take(COMMAND_MAX).read_to_end(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    };
    let (stat, status, line) = (read("stat")?, read("status")?, read("cmdline")?.replace('\0', " "));
    let (name, fields) = stat.split_once('(')?.1.rsplit_once(") ")?;
    let field = |number: usize| fields.split_whitespace().nth(number - 3)?.parse::<u64>().ok();
    let uid = status.lines().find_map(|line| line.strip_prefix("Uid:"))?.split_whitespace().nth(1)?.parse().ok()?;
    Some(ContainerProcess {
        pid,
        parent: i32::try_from(field(PARENT)?).ok()?,
        uid,
        cpu_seconds: (field(USER_TIME)? + field(SYSTEM_TIME)?) / TICKS_PER_SECOND,
        command: if line.is_empty() { format!("[{name}]") } else { line.trim_end().to_owned() },
    })
}

/// Returns the children of all threads of a process. On a kernel without `CONFIG_PROC_CHILDREN`, this scans the parent pids of all
/// processes.
pub fn children(parent: i32) -> Vec<i32> {
    if fs::exists("/proc/thread-self/children").unwrap_or(false) {
        let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
        let lists: Vec<String> = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
        return lists.iter().flat_map(|list| list.split_whitespace()).filter_map(|word| word.parse().ok()).collect();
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

/// Whether the process was started with this `KEY=value` entry in its environment. Returns `None` while the environment cannot be
/// seen, which is the case in the middle of `execve` and while the process exits.
pub fn has_variable(pid: i32, variable: &str) -> Option<bool> {
    let environment = match fs::read(format!("/proc/{pid}/environ")) {
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => return Some(false),
        read => read.ok()?,
    };
    let is_found = environment.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes());
    // An `execve` between two reads cuts the file short.
    (is_found || environment_length(pid)? == environment.len()).then_some(is_found)
}

/// Returns the size of a process's environment in bytes, or `None` if no program is loaded (proc_pid_stat(5)). `execve` sets the
/// start of the code only after the bounds of the environment.
fn environment_length(pid: i32) -> Option<usize> {
    const START_CODE: usize = 26;
    const ENV_START: usize = 50;
    const ENV_END: usize = 51;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The second field is the program's name in parentheses, and may contain any character.
    let field = |number: usize| stat.rsplit_once(") ")?.1.split_whitespace().nth(number - 3)?.parse::<usize>().ok();
    field(START_CODE).filter(|address| *address != 0)?;
    field(ENV_END)?.checked_sub(field(ENV_START)?)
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
    fn a_variable_is_never_reported_as_missing_during_execve() {
        // Each `env` replaces itself with the next one.
        let mut command = std::process::Command::new("env");
        let mut child = command.args(["env"; 200]).arg("true").env("MARK", "1").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        let mut answers = Vec::new();
        while child.try_wait().unwrap().is_none() {
            answers.extend(has_variable(pid, "MARK=1"));
        }
        // Until its first `execve`, the child has this process's environment.
        answers.dedup();
        assert!(matches!(answers[..], [true] | [false, true]), "{answers:?}");
    }

    #[test]
    fn a_process_without_variables_is_known_to_lack_one() {
        let mut child = std::process::Command::new("/bin/sleep").arg("60").env_clear().spawn().unwrap();
        let (pid, begin) = (i32::try_from(child.id()).unwrap(), base::env::instant());
        while has_variable(pid, "MARK=1").is_none() && begin.elapsed() < Duration::from_secs(20) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let answer = has_variable(pid, "MARK=1");
        child.kill().and_then(|()| child.wait()).unwrap();
        assert_eq!(answer, Some(false));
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
