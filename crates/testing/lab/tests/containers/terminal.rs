//! Tests terminals and standard input with `exec -it`, `run -it` and `attach`, from any server and under faults.

use api::view::InstanceState;
use lab::{Background, Lab, Output, Terminal, TestCommand, Window, eventually};
use nix::sys::signal::Signal;
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A window size that no program uses as its default.
const SIZE: Window = Window { columns: 91, rows: 27 };
/// The default detach key sequence, Ctrl-P Ctrl-Q.
const DETACH: &str = "\u{10}\u{11}";
const CTRL_C: &str = "\u{3}";
const CTRL_D: &str = "\u{4}";

/// Builds a command that runs on the host and connects to the API socket of `server`.
fn command_via(lab: &Lab, server: &str, args: &[&str]) -> TestCommand {
    lab.command(args).env("ROOST_SOCKET", &lab.socket(server).display().to_string())
}

fn at_terminal(lab: &Lab, server: &str, args: &[&str]) -> Terminal {
    command_via(lab, server, args).on_terminal(SIZE)
}

/// Starts two servers and an idle container `c1` on s2.
fn lab_with_idle_container() -> Lab {
    let lab = Lab::with_tiny(2);
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "s2:c1", "tiny", "--", "/bin/sleep", "600"]);
    lab
}

/// The arguments for a shell with an unmistakable prompt.
const SHELL: [&str; 4] = ["-e", "PS1=here> ", "--", "/bin/sh"];

/// Starts a detached container on s2 that runs a shell on its own terminal.
fn run_shell(lab: &Lab, name: &str) {
    let target = format!("s2:{name}");
    lab.ok(&[&["run", "-dit", "--stop-timeout", "300ms", &target, "tiny"], &SHELL[..]].concat());
}

/// Waits for the shell's prompt, because earlier input could go to another program. Ignores the escape sequences after the
/// prompt, which query the cursor position and erase the rest of the screen.
#[track_caller]
fn wait_for_prompt(terminal: &Terminal) {
    const PROMPT_SUFFIXES: [&str; 2] = ["\u{1b}[6n", "\u{1b}[J"];
    let asks = || {
        let screen = terminal.screen();
        let mut text = screen.as_str();
        while let Some(rest) = PROMPT_SUFFIXES.iter().find_map(|sequence| text.strip_suffix(sequence)) {
            text = rest;
        }
        text.ends_with("here> ")
    };
    eventually(TIMEOUT, &format!("a prompt: {}", terminal.screen()), asks);
}

/// Waits for the prompt and then types a line.
#[track_caller]
fn type_line(terminal: &mut Terminal, text: &str) {
    wait_for_prompt(terminal);
    terminal.send_keys(&format!("{text}\n"));
}

/// Checks that Ctrl-C reaches the foreground program in the container instead of the local client.
#[track_caller]
fn interrupt(terminal: &mut Terminal) {
    // The process that sleeps prints the word itself. A signal before its start would reach only the shell, which would then wait.
    type_line(terminal, "trap 'echo inter''rupted' INT; (echo go''ing; exec sleep 600)");
    terminal.wait_for("going");
    terminal.send_keys(CTRL_C);
    terminal.wait_for("interrupted");
}

fn is_running(lab: &Lab, name: &str) -> bool {
    lab.container(name).state == InstanceState::Running
}

#[test]
fn exec_with_a_terminal_behaves_like_a_local_shell() {
    let lab = lab_with_idle_container();
    let exec = [&["exec", "-it"], &SHELL[..2], &["s2:c1"], &SHELL[2..]].concat();
    let mut terminal = at_terminal(&lab, "s1", &exec);
    type_line(&mut terminal, "tty; stty size");
    assert!(terminal.is_raw());
    terminal.wait_for("/dev/pts/");
    terminal.wait_for("27 91");
    terminal.resize(Window { columns: 120, rows: 40 });
    // Retry, because the new size takes a moment to reach the container.
    eventually(TIMEOUT, "the new size", || {
        terminal.send_keys("stty size\n");
        std::thread::sleep(Duration::from_millis(100));
        terminal.screen().contains("40 120")
    });
    interrupt(&mut terminal);
    type_line(&mut terminal, "exit 42");
    terminal.wait(42);
    assert!(is_running(&lab, "c1"));
}

#[test]
fn exec_restores_the_terminal_whatever_happens() {
    let lab = lab_with_idle_container();
    let exec = |command: &[&str]| at_terminal(&lab, "s1", &[&["exec", "-it", "c1", "--"], command].concat());
    exec(&["/bin/true"]).wait(0);
    exec(&["/bin/nothing"]).wait(127);
    exec(&["/bin/sh", "-c", "kill -9 $$"]).wait(137);
    at_terminal(&lab, "s1", &["exec", "-it", "nobody", "--", "/bin/sh"]).wait(3);
    for (signal, code) in [(Signal::SIGTERM, 143), (Signal::SIGHUP, 129), (Signal::SIGINT, 130)] {
        let terminal = exec(&["/bin/sleep", "600"]);
        terminal.wait_until_raw();
        terminal.signal(signal);
        terminal.wait(code);
    }
    let terminal = exec(&["/bin/sleep", "600"]);
    terminal.wait_until_raw();
    lab.roost_process("s2", "agent").unwrap().signal(Signal::SIGKILL);
    let shown = terminal.wait(8);
    assert!(shown.contains("error: ") && shown.contains("was lost"), "{shown}");
}

#[test]
fn piped_input_goes_through_exec_and_run_byte_by_byte() {
    let lab = lab_with_idle_container();
    let all: Vec<u8> = (0..1_000_000_u32).map(|n| (n * 7 % 256) as u8).collect();
    let sum = |bytes: &[u8]| TestCommand::new(std::process::Command::new("md5sum")).stdin(bytes).run().assert_code(0).stdout;
    let out = command_via(&lab, "s1", &["exec", "-i", "c1", "--", "/bin/md5sum"]).stdin(all.clone()).run().assert_code(0);
    assert_eq!(out.stdout, sum(&all));
    for server in ["s1", "s2"] {
        let run = |words: &[&str]| {
            command_via(&lab, "s1", &[&["run", "-i", "--rm", "--server", server, "p1", "tiny", "--"], words].concat())
        };
        let out = run(&["/bin/cat"]).stdin("hi").run().assert_code(0);
        assert_eq!((out.stdout.as_str(), out.stderr.as_str()), ("hi", ""));
        let out = run(&["/bin/md5sum"]).stdin(all.clone()).run().assert_code(0);
        assert_eq!(out.stdout, sum(&all));
        let script = "gzip | gzip -d | md5sum; echo err >&2; exit 7";
        let out = run(&["/bin/sh", "-c", script]).stdin(all.clone()).run().assert_code(7);
        assert_eq!((out.stdout, out.stderr.as_str()), (sum(&all), "err\n"));
        assert!(!lab.containers().iter().any(|container| container.name == "p1"), "removed");
    }
    // No output is lost from a program that prints a lot immediately after it starts.
    let out = lab.command(&["run", "--rm", "p2", "tiny", "--", "/bin/seq", "1", "300000"]).run().assert_code(0);
    let expected: String = (1..=300_000).map(|n| format!("{n}\n")).collect();
    assert!(out.stdout == expected && out.stderr.is_empty(), "{} of {} bytes", out.stdout.len(), expected.len());
    let out = lab.command(&["run", "--rm", "p3", "tiny", "--", "/bin/sh", "-c", "printf 'no line feed'"]).run().assert_code(0);
    assert_eq!(out.stdout, "no line feed");
}

#[test]
fn input_works_without_a_terminal() {
    lab::share!(
        Lab::with_tiny(1),
        [
            without_i_nothing_is_read_and_with_it_input_stays_open,
            interactive_terminal_mode_is_rejected_without_a_tty,
            without_a_terminal_ctrl_c_detaches_attach_and_stops_run,
        ]
    );
}

fn without_i_nothing_is_read_and_with_it_input_stays_open(lab: &Lab) {
    let out = lab.command(&["run", "--rm", "c1", "tiny", "--", "/bin/cat"]).stdin("not read").run().assert_code(0);
    assert_eq!(out.stdout, "");
    lab.ok(&["run", "-di", "--stop-timeout", "300ms", "c2", "tiny", "--", "/bin/cat"]);
    for word in ["one", "two"] {
        // The client's input ends here, but the container's standard input must stay open.
        let mut attached = lab.command(&["attach", "c2"]).stdin(format!("{word}\n")).start();
        eventually(TIMEOUT, word, || attached.stdout() == format!("{word}\n"));
        assert!(attached.is_running() && is_running(lab, "c2"));
    }
    let watching = lab.command(&["attach", "--no-stdin", "c2"]).stdin("not sent\n").start();
    eventually(TIMEOUT, "three", || {
        let told = lab.command(&["attach", "c2"]).stdin("three\n").start();
        eventually(TIMEOUT, "the line has passed through the container", || told.stdout().contains("three\n"));
        watching.stdout().contains("three\n")
    });
    assert!(!watching.stdout().contains("not sent"));
    lab.ok(&["stop", "c2"]);
    // PID 1 ignores SIGTERM without a handler, so it was killed after the grace period.
    assert_eq!(watching.wait(TIMEOUT).code, 137);
}

#[test]
fn a_terminal_works_with_run_and_attach() {
    lab::share!(
        Lab::with_tiny(2),
        [
            run_with_a_terminal,
            attach_detach_and_reattach_work_across_servers,
            a_run_that_is_detached_from_runs_on_and_is_removed_when_it_ends,
        ]
    );
}

fn run_with_a_terminal(lab: &Lab) {
    let run = |words: &[&str]| at_terminal(lab, "s1", &[&["run", "-it", "--rm", "--server", "s2"], words].concat());
    let mut terminal = run(&[&["c1", "tiny"], &SHELL[..]].concat());
    type_line(&mut terminal, "stty size; tty");
    assert!(terminal.is_raw());
    terminal.wait_for("27 91");
    interrupt(&mut terminal);
    // Ctrl-D must follow the next prompt, because the shell changes the terminal's mode around each command.
    type_line(&mut terminal, "echo ali''ve");
    terminal.wait_for("alive");
    wait_for_prompt(&terminal);
    terminal.send_keys(CTRL_D);
    terminal.wait(0);
    assert!(lab.containers().is_empty(), "removed when it ended");
    // The window size is set before the program starts, and the output of a program that exits at once is still shown.
    assert!(run(&["c2", "tiny", "--", "/bin/sh", "-c", "stty size; exit 9"]).wait(9).contains("27 91"));
    assert!(run(&["c3", "tiny", "--", "/bin/nothing"]).wait(127).contains("does not exist in the container"));
    eventually(TIMEOUT, "what could not be started is removed as well", || lab.containers().is_empty());
    let out = lab.command(&["run", "-t", "--rm", "c4", "tiny", "--", "/bin/sh", "-c", "tty"]).on_terminal(SIZE).wait(0);
    assert!(out.contains("/dev/pts/"), "{out}");
}

fn interactive_terminal_mode_is_rejected_without_a_tty(lab: &Lab) {
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "c1", "tiny", "--", "/bin/sleep", "600"]);
    let no = |args: &[&str]| {
        let out = lab.fails(args, 2);
        assert_eq!(out.stderr, "error: the input device is not a TTY\n  leave -t out, or type it at a terminal\n");
    };
    no(&["run", "-it", "--rm", "c2", "tiny", "--", "/bin/sh"]);
    no(&["exec", "-it", "c1", "--", "/bin/sh"]);
    assert_eq!(lab.containers().len(), 1, "nothing was created");
    // `-t` without `-i` is allowed: scripts use it to get coloured output and send no input.
    let shows = ["tiny", "--", "/bin/sh", "-c", "test -t 1 && echo colours"];
    assert_eq!(lab.ok(&[&["run", "-t", "--rm", "c2"], &shows[..]].concat()).stdout, "colours\r\n");
    assert_eq!(lab.ok(&[&["exec", "-t", "c1"], &shows[2..]].concat()).stdout, "colours\r\n");
    lab.ok(&["run", "-dit", "--stop-timeout", "300ms", "c2", "tiny", "--", "/bin/sh"]);
    lab.ok(&["create", "-it", "c3", "tiny", "--", "/bin/sh", "-c", "tty; read x; exit 3"]);
    lab.ok(&["start", "c3"]);
    eventually(TIMEOUT, "a terminal", || lab.ok(&["logs", "c3"]).stdout.contains("/dev/pts/"));
    assert!(is_running(lab, "c2"));
}

fn attach_detach_and_reattach_work_across_servers(lab: &Lab) {
    run_shell(lab, "c1");
    let mut terminal = at_terminal(lab, "s1", &["attach", "s2:c1"]);
    type_line(&mut terminal, "stty size; x=kept");
    assert!(terminal.is_raw());
    terminal.wait_for("27 91");
    interrupt(&mut terminal);
    wait_for_prompt(&terminal);
    terminal.send_keys(DETACH);
    let shown = terminal.wait(0);
    assert!(shown.contains("detached from s2:c1, which keeps running"), "{shown}");
    assert!(is_running(lab, "c1"));
    // Attach again from the container's own server, and from the manager's server with piped input.
    let mut again = at_terminal(lab, "s2", &["attach", "c1"]);
    type_line(&mut again, "echo $x");
    again.wait_for("kept");
    wait_for_prompt(&again);
    let piped = command_via(lab, "s1", &["attach", "c1"]).stdin("echo pi''ped\n").start();
    eventually(TIMEOUT, "what was piped", || piped.stdout().contains("piped\r\n"));
    again.wait_for("piped");
    type_line(&mut again, "exit 5");
    again.wait(5);
    assert_eq!(piped.wait(TIMEOUT).code, 5);
    // The terminal's output is still logged line by line.
    let log = lab.ok(&["logs", "c1"]).stdout;
    assert!(log.lines().any(|line| line == "kept"), "{log}");
    lab.fails(&["attach", "c1"], 4);
}

fn a_run_that_is_detached_from_runs_on_and_is_removed_when_it_ends(lab: &Lab) {
    let mut terminal = at_terminal(lab, "s1", &[&["run", "-it", "--rm", "s2:c1", "tiny"], &SHELL[..]].concat());
    wait_for_prompt(&terminal);
    terminal.send_keys(DETACH);
    terminal.wait(0);
    assert!(is_running(lab, "c1"));
    let mut terminal = at_terminal(lab, "s1", &["attach", "c1"]);
    type_line(&mut terminal, "exit 3");
    terminal.wait(3);
    eventually(TIMEOUT, "removed when it ended", || lab.containers().is_empty());
}

fn without_a_terminal_ctrl_c_detaches_attach_and_stops_run(lab: &Lab) {
    lab.ok(&["run", "-di", "--stop-timeout", "300ms", "c1", "tiny", "--", "/bin/sh", "-c", "echo on; exec cat"]);
    for args in [&["attach", "c1"][..], &["run", "-i", "c2", "tiny", "--", "/bin/cat"]] {
        let mut terminal = lab.command(args).on_terminal(SIZE);
        terminal.send_keys("a word\n");
        // The word appears twice: echoed by the terminal and printed by the program.
        eventually(TIMEOUT, "the word comes back", || terminal.screen().matches("a word").count() == 2);
        assert!(!terminal.is_raw());
        terminal.send_keys(CTRL_C);
        let shown = terminal.wait(130);
        assert_eq!(
            shown.contains("no longer watching c1") && shown.contains("which keeps running"),
            args[0] == "attach",
            "{shown}"
        );
    }
    assert!(is_running(lab, "c1"));
    // `cat` handles no signal and, as PID 1, would ignore SIGINT. It must still exit with 130.
    assert_eq!(lab.container("c2").exit_code, Some(130));
}

#[test]
fn killing_the_agent_breaks_the_connection_but_not_the_program() {
    let lab = Lab::with_tiny(2);
    run_shell(&lab, "c1");
    let mut attached = at_terminal(&lab, "s1", &["attach", "s2:c1"]);
    type_line(&mut attached, "x=kept; echo se''t");
    let mut run = at_terminal(&lab, "s1", &[&["run", "-it", "s2:c2", "tiny"], &SHELL[..]].concat());
    type_line(&mut run, "x=kept; echo se''t");
    attached.wait_for("set");
    run.wait_for("set");
    lab.roost_process("s2", "agent").unwrap().signal(Signal::SIGKILL);
    for terminal in [attached, run] {
        let shown = terminal.wait(8);
        assert!(shown.contains("error: ") && shown.contains("was lost"), "{shown}");
    }
    eventually(TIMEOUT, "the agent is back", || {
        lab.roost_process("s2", "agent").is_some() && lab.roost(&["exec", "c1", "--", "/bin/true"]).code == 0
    });
    for name in ["c1", "c2"] {
        let mut again = at_terminal(&lab, "s1", &["attach", name]);
        type_line(&mut again, "echo $x");
        again.wait_for("kept");
        again.send_keys(DETACH);
        again.wait(0);
        assert_eq!(lab.container(name).restarts, 0);
    }
}

/// Returns the private memory of each shim on a server, in KiB.
fn shim_memory(lab: &Lab, server: &str) -> Vec<u64> {
    let all = lab.processes(server).into_iter().filter(|process| process.is_roost("shim"));
    let rollups = all.filter_map(|process| std::fs::read_to_string(format!("/proc/{}/smaps_rollup", process.pid)).ok());
    let private = |text: String| {
        let lines = text.lines().filter(|line| line.starts_with("Private_"));
        lines.filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok()).sum()
    };
    rollups.map(private).collect()
}

#[test]
fn a_client_that_does_not_read_holds_nothing_up_and_costs_the_shim_little() {
    let lab = Lab::with_tiny(2);
    let script = "while read count; do yes $LINE | head -c $count; echo; echo that was $count; done";
    let line = format!("LINE={}", "x".repeat(1000));
    lab.ok(&["run", "-di", "--stop-timeout", "300ms", "-e", &line, "s2:c1", "tiny", "--", "/bin/sh", "-c", script]);
    let stuck = at_terminal(&lab, "s1", &["attach", "s2:c1"]);
    let send = |count: u32| {
        let _sender = lab.command(&["attach", "c1"]).stdin(format!("{count}\n")).start();
        let last = format!("that was {count}\n");
        eventually(TIMEOUT, "the log has all of it", || lab.ok(&["logs", "--tail", "1", "c1"]).stdout == last);
    };
    // Once attached, this client also receives the output that other clients' input triggers.
    eventually(TIMEOUT, "attached", || {
        send(3);
        stuck.screen().contains("that was 3")
    });
    stuck.signal(Signal::SIGSTOP);
    let began = base::env::instant();
    // Produce more output than all buffers between the program and the client can hold.
    send(40_000_000);
    eprintln!("40 MB beside a client that does not read: {:?}", began.elapsed());
    let private = shim_memory(&lab, "s2");
    eprintln!("private memory of shims: {private:?} KiB");
    // The limit allows for an unoptimised build, whose code also counts as private memory.
    assert!(private.len() == 1 && private[0] < 4096, "{private:?}");
    stuck.signal(Signal::SIGCONT);
    stuck.wait_for("bytes of output are left out here");
    assert!(is_running(&lab, "c1"));
}

#[test]
fn logs_that_are_followed_end_when_the_program_has_ended_for_good() {
    let lab = Lab::with_tiny(2);
    let follow = |name: &str| command_via(&lab, "s1", &["logs", "-f", name]).start();
    let ended = |following: Background, last: &str| -> Output {
        let out = following.wait(TIMEOUT);
        assert!(out.code == 0 && out.stdout.lines().last() == Some(last), "{out}");
        out
    };
    let script = "echo begun; while [ ! -e /go ]; do sleep 0.05; done; echo last; exit 4";
    lab.ok(&["run", "-d", "s2:c1", "tiny", "--", "/bin/sh", "-c", script]);
    let mut following = follow("c1");
    eventually(TIMEOUT, "the first line", || following.stdout() == "begun\n");
    assert!(following.is_running());
    lab.release("c1", "/go");
    ended(following, "last");
    // For a container that has already exited, `logs -f` prints the log and exits.
    ended(follow("c1"), "last");
    // `logs -f` also ends when the user stops the container.
    lab.ok(&[
        "run",
        "-d",
        "--stop-timeout",
        "300ms",
        "--restart",
        "always",
        "s2:c2",
        "tiny",
        "--",
        "/bin/sh",
        "-c",
        "echo up; exec sleep 600",
    ]);
    let following = follow("c2");
    eventually(TIMEOUT, "the first line", || following.stdout() == "up\n");
    lab.ok(&["stop", "c2"]);
    ended(following, "up");
    // `logs -f` continues across restarts until the restart policy stops restarting the container.
    let script = "echo run >> /runs; n=$(wc -l < /runs); echo run $n; sleep 0.3; [ $n -ge 3 ]";
    lab.ok(&["run", "-d", "--restart", "on-failure", "s2:c3", "tiny", "--", "/bin/sh", "-c", script]);
    let out = ended(follow("c3"), "run 3");
    assert_eq!(out.stdout, "run 1\nrun 2\nrun 3\n");
}
