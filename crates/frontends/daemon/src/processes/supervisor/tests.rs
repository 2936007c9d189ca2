//! Tests of the supervisor with real processes. SIGTERM is sent only to the supervising thread, because the test's other threads
//! do not block it.

use super::*;
use std::{sync::mpsc, thread::JoinHandle};

struct Run {
    thread: JoinHandle<Result<(), SupervisorError>>,
    id: Pid,
    dir: tempfile::TempDir,
    changes: mpsc::Sender<Vec<Child>>,
}

/// Returns a child that runs a shell script.
fn shell(name: &'static str, script: &str) -> Child {
    Child { name, argv: ["sh", "-c", script].map(OsString::from).to_vec(), settings: String::new() }
}

/// Starts the supervisor on its own thread. `$DIR` in the children's arguments is replaced with the test's directory.
fn start(children: Vec<Child>) -> Run {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let here = |arg: OsString| OsString::from(arg.into_string().unwrap().replace("$DIR", path.to_str().unwrap()));
    let children = children.into_iter().map(|c| Child { argv: c.argv.into_iter().map(here).collect(), ..c }).collect();
    let (tell, told) = mpsc::channel();
    let (changes, changed) = mpsc::channel();
    let logs = path.clone();
    let thread = std::thread::spawn(move || {
        tell.send(nix::unistd::gettid()).unwrap();
        supervise(children, &logs, |_| changed.try_recv().ok(), drop)
    });
    Run { thread, id: told.recv().unwrap(), dir, changes }
}

impl Run {
    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }

    fn lines(&self, file: &str) -> Vec<String> {
        self.read(file).lines().map(ToOwned::to_owned).collect()
    }

    fn wait_lines(&self, file: &str, count: usize) -> Vec<String> {
        for _ in 0..1000 {
            if self.lines(file).len() >= count {
                return self.lines(file);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("{file} has {:?} after ten seconds", self.lines(file));
    }

    fn signal(&self, signal: Signal) {
        // SAFETY: tgkill(2) takes only integers.
        let sent = unsafe { libc::syscall(libc::SYS_tgkill, std::process::id(), self.id.as_raw(), signal as i32) };
        assert_eq!(sent, 0);
    }

    fn reload(&self, children: &[&Child]) {
        self.changes.send(children.iter().copied().cloned().collect()).unwrap();
        self.signal(RELOAD);
    }

    fn stop(self) -> Result<Duration, SupervisorError> {
        let began = base::env::instant();
        self.signal(Signal::SIGTERM);
        self.thread.join().unwrap().map(|()| began.elapsed())
    }
}

fn is_alive(pid: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(") ").next().is_some_and(|rest| !rest.is_empty() && !rest.starts_with('Z'))
}

#[test]
fn a_killed_child_is_restarted_and_the_other_keeps_running() {
    let run = start(vec![
        shell("frail", "echo $$ >>$DIR/frail; exec sleep 60"),
        shell("steady", "echo $$ >>$DIR/steady; exec sleep 60"),
    ]);
    let first = run.wait_lines("frail", 1)[0].clone();
    run.wait_lines("steady", 1);
    kill(Pid::from_raw(first.parse().unwrap()), Signal::SIGKILL).unwrap();
    let second = run.wait_lines("frail", 2)[1].clone();
    assert!(first != second && is_alive(&second) && !is_alive(&first));
    assert_eq!(run.lines("steady").len(), 1);
    let steady = run.lines("steady")[0].clone();
    assert!(is_alive(&steady));
    assert!(run.stop().unwrap() < Duration::from_secs(2));
    assert!(!is_alive(&second) && !is_alive(&steady));
}

#[test]
fn a_reload_starts_restarts_and_stops_only_the_children_that_changed() {
    let [agent, manager] = ["agent", "manager"].map(|name| shell(name, "echo $$; exec sleep 60"));
    let store = shell("store", "trap '' TERM; echo $$; exec sleep 60");
    let run = start(vec![agent.clone()]);
    let first = |log: &str| run.wait_lines(log, 1).remove(0);
    first("agent.log");
    run.reload(&[&agent, &manager, &store]);
    let old = [first("manager.log"), first("store.log")];
    run.reload(&[&agent, &Child { settings: "new".to_owned(), ..store }]);
    run.wait_lines("store.log", 2);
    assert!(!old.iter().any(|pid| is_alive(pid)));
    assert_eq!(run.lines("manager.log").len(), 1);
    run.reload(&[&agent, &manager, &shell("store", "echo $$; exec sleep 60")]);
    run.wait_lines("manager.log", 2);
    run.wait_lines("store.log", 3);
    assert!(is_alive(&first("agent.log")));
    run.stop().unwrap();
}

#[test]
fn a_clean_exit_or_a_kill_resets_the_restart_delay_unless_it_comes_at_once() {
    assert_resets_the_delay("exit 0");
    assert_resets_the_delay("kill -9 $$");
}

fn assert_resets_the_delay(script: &str) {
    let (now, dir) = (base::env::instant(), tempfile::tempdir().unwrap());
    let mut slot = Slot::new(shell("a", script), dir.path());
    for (life, pause) in [(Duration::ZERO, 20), (Duration::ZERO, 40), (CLEAN_RUN_TIME, 20)] {
        let mut running = slot.start(now).unwrap();
        running.process.wait().unwrap();
        slot.state = State::Running(running);
        slot.on_exit("test", now + life);
        assert!(matches!(slot.state, State::Waiting(until) if until.duration_since(now + life).as_millis() == pause));
    }
}

#[test]
fn restart_delays_grow() {
    let run = start(vec![shell("dying", "date +%s%N >>$DIR/times; exit 3")]);
    let times: Vec<u64> = run.wait_lines("times", 6).iter().map(|t| t.parse().unwrap()).collect();
    run.stop().unwrap();
    let pauses: Vec<u64> = times.windows(2).map(|w| (w[1] - w[0]) / 1_000_000).collect();
    // The delays are 20, 40, 80, 160 and 320 ms, plus the time that a process takes to start.
    for (pause, least) in pauses.iter().zip([20, 40, 80, 160, 320]) {
        assert!((least..least + 500).contains(pause), "{pauses:?}");
    }
}

#[test]
fn the_restart_delay_is_reset_only_after_a_stable_run() {
    let now = base::env::instant();
    let dir = tempfile::tempdir().unwrap();
    let mut slot = Slot::new(shell("a", "exit 1"), dir.path());
    let mut die_after = |life: Duration| {
        let mut running = slot.start(now).unwrap();
        running.process.wait().unwrap();
        slot.state = State::Running(running);
        slot.on_exit("test", now + life);
        match slot.state {
            State::Waiting(until) => until.duration_since(now + life).as_millis(),
            State::Running(_) => panic!("still running"),
        }
    };
    let young = Duration::from_secs(9);
    assert_eq!([die_after(young), die_after(young), die_after(young)], [20, 40, 80]);
    assert_eq!(die_after(STABLE_RUN_TIME), 20);
    assert_eq!((0..9).map(|_| die_after(young)).max(), Some(2000));
}

#[test]
fn children_get_sigterm_first_and_their_output_is_logged() {
    let run =
        start(vec![shell("polite", "trap 'echo bye; exit 0' TERM; echo hello; echo on >$DIR/on; while :; do sleep 0.05; done")]);
    run.wait_lines("on", 1);
    let path = run.dir.path().join("polite.log");
    let keep = tempfile::NamedTempFile::new().unwrap();
    fs::remove_file(keep.path()).unwrap();
    fs::hard_link(&path, keep.path()).unwrap();
    assert!(run.stop().unwrap() < Duration::from_secs(5));
    assert_eq!(fs::read_to_string(keep.path()).unwrap(), "hello\nbye\n");
}

#[test]
fn a_child_that_ignores_sigterm_is_killed() {
    let run = start(vec![shell("deaf", "trap '' TERM; echo $$ >>$DIR/pid; while :; do sleep 0.2; done")]);
    let pid = run.wait_lines("pid", 1)[0].clone();
    let took = run.stop().unwrap();
    assert!((GRACE..GRACE + KILL_TIMEOUT).contains(&took), "{took:?}");
    assert!(!is_alive(&pid));
}

#[test]
fn children_die_with_a_supervisor_that_is_gone() {
    // The parent-death signal is tied to the thread that starts the child. Here that thread exits without stopping the child.
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let mut running =
        std::thread::spawn(move || Slot::new(shell("a", "exec sleep 60"), &path).start(base::env::instant()).unwrap())
            .join()
            .unwrap();
    let status = running.process.wait().unwrap();
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9));
}

#[test]
fn a_program_that_is_not_there_is_tried_again() {
    let run = start(vec![Child { name: "late", argv: vec!["$DIR/late".into()], settings: String::new() }]);
    std::thread::sleep(Duration::from_millis(100));
    let program = run.dir.path().join("late");
    fs::write(run.dir.path().join("new"), format!("#!/bin/sh\necho on >>{}/ran\nexec sleep 60\n", run.dir.path().display()))
        .unwrap();
    let mode = <fs::Permissions as std::os::unix::fs::PermissionsExt>::from_mode(0o755);
    fs::set_permissions(run.dir.path().join("new"), mode).unwrap();
    fs::rename(run.dir.path().join("new"), program).unwrap();
    run.wait_lines("ran", 1);
    run.stop().unwrap();
}

#[test]
fn wrong_input_is_refused_before_anything_runs() {
    let dir = tempfile::tempdir().unwrap();
    let marked = dir.path().join("ran");
    let children =
        vec![shell("a", &format!("echo >{}", marked.display())), Child { name: "b", argv: Vec::new(), settings: String::new() }];
    assert_eq!(supervise(children, dir.path(), |_| None, drop).unwrap_err().to_string(), "the command line of b is empty");
    assert!(!marked.exists());
    fs::write(dir.path().join("file"), "").unwrap();
    let error = supervise(vec![shell("a", "true")], &dir.path().join("file/logs"), |_| None, drop).unwrap_err();
    assert!(matches!(error, SupervisorError::LogDir { .. }));
}

#[test]
fn a_large_log_is_rotated_while_it_is_open_for_writing() {
    use std::io::Write;
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("a.log");
    let mut writer = File::options().create(true).append(true).open(&log).unwrap();
    writer.set_len(MAX_LOG_BYTES).unwrap();
    rotate_log(&log);
    assert_eq!(fs::metadata(&log).unwrap().len(), MAX_LOG_BYTES, "not yet too long");
    writer.write_all(b"x").unwrap();
    rotate_log(&log);
    writer.write_all(b"next").unwrap();
    assert_eq!(fs::read(&log).unwrap(), b"next");
    assert_eq!(fs::metadata(dir.path().join("a.log.1")).unwrap().len(), MAX_LOG_BYTES + 1);
}

#[test]
fn the_daemons_own_log_is_rotated() {
    let run = start(vec![shell("idle", "echo started; exec sleep 60")]);
    run.wait_lines("idle.log", 1);
    let log = File::create(run.dir.path().join("daemon.log")).unwrap();
    log.set_len(MAX_LOG_BYTES + 1).unwrap();
    run.signal(RELOAD);
    run.wait_lines("daemon.log.1", 1);
    run.stop().unwrap();
    assert_eq!(log.metadata().unwrap().len(), 0);
}
