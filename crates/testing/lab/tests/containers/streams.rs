//! Tests client streams: readers that stall or disconnect, signals sent to the client, long and unterminated lines, and many
//! concurrent streams.

use api::view::InstanceState;
use lab::{Lab, Output, TestCommand, binary, eventually, in_parallel, is_long};
use nix::sys::signal::Signal;
use std::{
    net::TcpStream,
    os::unix::net::UnixStream,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(40);

/// Runs a Bash script on the host, in which `$ROOST` is the binary and talks to this cluster.
fn script(lab: &Lab, text: &str) -> Output {
    let mut command = Command::new("/bin/bash");
    command.args(["-c", text]).current_dir(lab.files()).env("ROOST", binary());
    TestCommand::new(command).env("ROOST_SOCKET", &lab.socket("s1").display().to_string()).run()
}

fn run_idle(lab: &Lab, name: &str) {
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", name, "tiny", "--", "/bin/sleep", "600"]);
}

#[test]
fn stalled_readers_lose_nothing_and_closed_readers_end_the_command() {
    let lab = Lab::with_tiny(2);
    run_idle(&lab, "s2:c1");
    let all: String = (1..=600_000).map(|n| format!("{n}\n")).collect();
    std::fs::write(lab.files().join("all"), &all).unwrap();
    // The slow reader is on standard output in the first two cases, and on standard error in the third.
    let cases = [
        ("exec c1 -- /bin/sh -c 'seq 1 600000; echo END >&2; exit 5' 2>", 5),
        ("run --rm --server s2 p1 tiny -- /bin/sh -c 'seq 1 600000; echo END >&2; exit 5' 2>", 5),
        ("exec c1 -- /bin/sh -c 'seq 1 600000 >&2; echo END; exit 6' 2>&1 >", 6),
    ];
    in_parallel(cases.into_iter().enumerate(), |(index, (words, code))| {
        let other = format!("other-stream-{index}");
        let out = script(&lab, &format!("$ROOST {words}{other} | (sleep 4; cmp - all) && echo ${{PIPESTATUS[0]}}; cat {other}"));
        assert_eq!(out.stdout, format!("{code}\nEND\n"), "{out}");
    });
    // A reader that closes the pipe early must end the command.
    let ignores = "-- /bin/sh -c \"trap '' PIPE; while echo y; do :; done 2>/dev/null; exit 9\"";
    for (words, code) in
        [("exec c1 -- /bin/yes", 141), ("run --rm p2 tiny -- /bin/yes", 141), (&format!("run --rm p3 tiny {ignores}"), 9)]
    {
        let out = script(&lab, &format!("$ROOST {words} | head -n 1; echo ${{PIPESTATUS[0]}}"));
        assert_eq!(out.stdout, format!("y\n{code}\n"), "{words}: {out}");
    }
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "talk", "tiny", "--", "/bin/sh", "-c", "echo one; exec sleep 600"]);
    for words in ["logs -f talk", "attach talk"] {
        script(&lab, &format!("$ROOST {words} | true")).assert_code(0);
    }
    // `exec` in a `while read` loop must not consume the loop's input. An explicit `HOME` must override the user's home
    // directory.
    let out = script(&lab, "printf 'a\\nb\\nc\\n' | while read word; do $ROOST exec c1 -- /bin/echo $word; done");
    assert_eq!(out.stdout, "a\nb\nc\n", "{out}");
    assert_eq!(lab.ok(&["exec", "-u", "user", "-e", "HOME=/srv", "c1", "--", "/bin/sh", "-c", "echo $HOME"]).text(), "/srv");
    // Killing the client must end a command that never reads its input.
    let mut full = lab.command(&["exec", "-i", "c1", "--", "/bin/sleep", "4321"]).stdin(vec![b'x'; 30_000_000]).start();
    let runs = || lab.ok(&["exec", "c1", "--", "/bin/ps"]).stdout.contains("sleep 4321");
    eventually(TIMEOUT, "the command runs", runs);
    assert!(full.is_running());
    full.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the command is gone", || !runs());
}

#[test]
#[ignore = "long: waits for longer than a server may be silent"]
fn a_reader_may_pause_for_longer_than_the_dead_server_timeout() {
    let lab = Lab::with_tiny(2);
    run_idle(&lab, "s2:c1");
    lab.ok(&["run", "-d", "--server", "s2", "said", "tiny", "--", "/bin/sh", "-c", "seq 1 600000; exec sleep 600"]);
    lab.ok(&["exec", "c1", "--", "/bin/sh", "-c", "seq 1 600000 > /srv/all"]);
    let all: String = (1..=600_000).map(|n| format!("{n}\n")).collect();
    std::fs::write(lab.files().join("all"), &all).unwrap();
    eventually(TIMEOUT, "all is in the log", || lab.ok(&["logs", "-n", "1", "said"]).stdout == "600000\n");
    // Imitate a pager that stays on its first page for a while. The three commands run concurrently.
    let lines = ["exec c1 -- /bin/cat /srv/all", "logs said", "cp c1:/srv/all - | (sleep 13; tar -xO)"];
    let rests = lines.map(|line| {
        let rest = if line.contains("sleep") { "cat" } else { "(sleep 13; cat)" };
        format!("(set -o pipefail; $ROOST {line} | {rest} | cmp - all && echo whole) &")
    });
    let out = script(&lab, &format!("{}\nwait", rests.join("\n")));
    assert_eq!(out.stdout, "whole\nwhole\nwhole\n", "{out}");
}

#[test]
fn run_forwards_signals_and_leaves_nothing_behind() {
    let lab = Lab::with_tiny(2);
    let run = |name: &str, words: &[&str]| {
        lab.command(&[&["run", "--rm", "--server", "s2", name, "tiny", "--"], words].concat()).start()
    };
    let up = |name: &str| lab.containers().iter().any(|one| one.name == name && one.state == InstanceState::Running);
    let traps = "trap 'echo bye; exit 3' TERM; trap 'exit 4' HUP; trap 'exit 5' INT; echo up; while :; do sleep 0.1; done";
    let table = [
        (&["/bin/sh", "-c", traps][..], Signal::SIGTERM, 3),
        (&["/bin/sh", "-c", traps], Signal::SIGHUP, 4),
        (&["/bin/sh", "-c", traps], Signal::SIGINT, 5),
        // PID 1 of a container ignores signals that it has no handler for, but the container must still stop.
        (&["/bin/sleep", "600"], Signal::SIGTERM, 143),
    ];
    for (index, (words, signal, code)) in table.into_iter().enumerate() {
        let name = format!("p{index}");
        let program = run(&name, words);
        eventually(TIMEOUT, "it runs", || if words.len() > 2 { program.stdout().contains("up") } else { up(&name) });
        program.signal(signal);
        let out = program.wait(TIMEOUT).assert_code(code);
        assert_eq!(out.stdout.contains("bye"), code == 3, "{out}");
        assert!(!lab.containers().iter().any(|one| one.name == name), "{name} is gone with its program");
    }
    // The signal must work at any point during start-up.
    for (index, millis) in [0, 15, 40, 80, 130, 200, 300, 500].into_iter().enumerate() {
        let program = run(&format!("q{index}"), &["/bin/sleep", "600"]);
        std::thread::sleep(Duration::from_millis(millis));
        program.signal(Signal::SIGTERM);
        program.wait(TIMEOUT).assert_code(143);
    }
    eventually(TIMEOUT, "nothing is left", || lab.containers().is_empty());
    for (program, code) in [("/bin/nothing", 127), ("nothing", 127), ("/etc/passwd", 126), ("/etc", 126)] {
        lab.fails(&["run", "--rm", "r1", "tiny", "--", program], code);
        assert!(lab.containers().is_empty(), "{program}");
    }
}

#[test]
fn long_and_unterminated_lines_are_logged_unchanged() {
    let lab = Lab::with_tiny(1);
    let long =
        "printf '%s' ab; for n in $(seq 1 9000); do printf '%s' '€uro'; done; echo; echo next; printf 'Sure? ' >&2; read x";
    lab.ok(&["run", "-di", "--stop-timeout", "300ms", "c1", "tiny", "--", "/bin/sh", "-c", long]);
    eventually(TIMEOUT, "the prompt", || lab.ok(&["logs", "c1"]).stderr == "Sure? ");
    let wanted = format!("ab{}\nnext\n", "€uro".repeat(9000));
    assert!(lab.ok(&["logs", "c1"]).stdout == wanted);
    assert!(lab.ok(&["logs", "--tail", "3", "c1"]).stdout == wanted, "the prompt is the third line");
    let out = lab.ok(&["logs", "--tail", "2", "c1"]);
    assert_eq!((out.stdout.as_str(), out.stderr.as_str()), ("next\n", "Sure? "));
    let following = lab.command(&["logs", "-f", "--tail", "1", "c1"]).start();
    eventually(TIMEOUT, "the prompt is followed", || following.stderr() == "Sure? ");
}

/// An open HTTP request whose response is read only as far as its status line.
struct IdleRequest<S>(S);

impl<S: std::io::Read + std::io::Write> IdleRequest<S> {
    fn send(mut stream: S, request: &str) -> Self {
        stream.write_all(request.as_bytes()).unwrap();
        Self(stream)
    }

    /// Returns the response if its status is 400 or above.
    fn rejection(&mut self) -> Option<String> {
        let mut head = [0; 4096];
        let length = self.0.read(&mut head).unwrap();
        let text = String::from_utf8_lossy(&head[..length]).into_owned();
        (text.as_bytes()[9] >= b'4').then_some(text)
    }
}

/// Returns the number of streams to open of each kind. The number exceeds an agent's limit for one client.
fn stream_count() -> usize {
    if is_long() { 500 } else { 140 }
}

/// Returns the highest heartbeat age and the highest report age, in seconds, that the manager had for any server while `work`
/// ran.
fn max_ages(lab: &Lab, work: impl FnOnce()) -> [f64; 2] {
    let done = AtomicBool::new(false);
    let sample = || {
        let text = lab.ok(&["metrics"]).stdout;
        ["roost_server_silence_seconds{", "roost_server_report_age_seconds{"].map(|name| {
            let values = text.lines().filter(|line| line.starts_with(name)).map(|line| line.rsplit(' ').next().unwrap());
            values.map(|value| value.parse().unwrap()).fold(0.0, f64::max)
        })
    };
    std::thread::scope(|scope| {
        let looks = scope.spawn(|| {
            let mut most = sample();
            while !done.load(Ordering::Relaxed) {
                let now = sample();
                most = std::array::from_fn(|index| f64::max(most[index], now[index]));
                // Only the long form has limits for the ages.
                std::thread::sleep(Duration::from_millis(if is_long() { 50 } else { 250 }));
            }
            most
        });
        work();
        done.store(true, Ordering::Relaxed);
        looks.join().unwrap()
    })
}

/// Checks that jobs are still placed, started, resolved and stopped, and that other clients' commands work. Prints the timings.
fn assert_responsive(lab: &Lab, when: &str) {
    let mut took = Vec::new();
    let [silence, report] = max_ages(lab, || {
        for round in 0..if is_long() { 10 } else { 3 } {
            let name = format!("new{round}");
            let words =
                ["addjob", "tiny", "2", "-s", "spread", "--name", &name, "--stop-timeout", "300ms", "--", "/bin/sleep", "600"];
            let out = lab.ok(&words);
            assert!(out.elapsed < Duration::from_secs(15), "{out}");
            assert_eq!(lab.dig("s2", &format!("{name}.internal")).len(), 2);
            took.push(out.elapsed);
            lab.command_on("s2", &["exec", &format!("{name}/1"), "--", "/bin/true"]).run().assert_code(0);
            lab.ok(&["deljob", &name]);
        }
        // Wait for longer than the report interval of an idle server.
        std::thread::sleep(Duration::from_secs(if is_long() { 20 } else { 0 }));
    });
    eprintln!("{when}: a heartbeat is {silence} s old at most, a report {report} s; jobs run after {took:?}");
    // A report is sent every 10 s, or at once when something has changed.
    assert!(!is_long() || (silence < 1.2 && report < 11.0), "late by more than a second");
}

#[test]
fn idle_streams_never_block_containers_or_dns() {
    let lab = Lab::with_tiny(2);
    run_idle(&lab, "s1:c1");
    lab.ok(&["exec", "c1", "--", "/bin/dd", "if=/dev/zero", "of=/srv/big", "bs=1M", "count=64"]);
    assert_responsive(&lab, "without streams");
    let upgrade = "Connection: upgrade\r\nUpgrade: roost-stream/1\r\nContent-Type: application/json\r\n";
    let post = |verb: &str, body: &str| {
        format!("POST /v1/containers/c1/{verb} HTTP/1.1\r\nHost: x\r\n{upgrade}Content-Length: {}\r\n\r\n{body}", body.len())
    };
    let get = |rest: &str| format!("GET /v1/containers/c1/{rest} HTTP/1.1\r\nHost: x\r\n\r\n");
    let kinds = [post("exec", r#"{"command":["/bin/cat"],"stdin":true}"#), post("attach", "null"), get("logs?follow=true")];
    // `cp` requests over the stream limit are queued instead of rejected, so they get no response yet.
    let copy = get("archive?path=/srv/big");
    let begin = |request: &str| IdleRequest::send(UnixStream::connect(lab.socket("s1")).unwrap(), request);
    let mut held: Vec<_> = (0..stream_count()).map(|_| begin(&copy)).collect();
    for kind in &kinds {
        // Open a few streams at a time until one is rejected because of the limit. On a loaded machine, others may fail with a
        // timeout.
        let (mut opened, mut full) = (0, false);
        while !full || opened < stream_count() {
            assert!(opened < 2 * stream_count(), "too many of these were accepted: {kind}");
            let mut some: Vec<_> = (0..20).map(|_| begin(kind)).collect();
            opened += some.len();
            some.retain_mut(|one| match one.rejection() {
                Some(why) => {
                    full |= why.contains("end some first") || why.contains("detach one first");
                    false
                }
                None => true,
            });
            held.extend(some);
        }
    }
    let token = lab.ok(&["token", "create", "--registry", "--push"]).text().to_owned();
    let begun = ["curl", "-s", "-i", "-u", &format!("token:{token}"), "-X", "POST", "http://127.0.0.1:7445/v2/x/blobs/uploads/"];
    let begun = lab.exec_on("s1", &begun).run().assert_code(0).stdout;
    let place = begun.lines().find_map(|line| line.to_ascii_lowercase().strip_prefix("location: ").map(str::to_owned)).unwrap();
    let piece = format!(
        "PATCH {} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\nContent-Length: 1000\r\n\r\nbegun",
        place.trim().trim_start_matches("http://127.0.0.1:7445")
    );
    let connect = || lab.netns("s1").run(|| TcpStream::connect("127.0.0.1:7445").unwrap());
    let _uploads: Vec<_> = (0..stream_count()).map(|_| IdleRequest::send(connect(), &piece)).collect();
    assert_responsive(&lab, "with idle streams");
    let refused = lab.fails(&["exec", "c1", "--", "/bin/true"], 4);
    assert_eq!(
        refused.stderr,
        "error: 128 commands run in containers for root on this server, which is the limit: end some first\n"
    );
    drop(held);
    eventually(TIMEOUT, "exec is accepted again", || lab.roost(&["exec", "c1", "--", "/bin/true"]).code == 0);
    eventually(TIMEOUT, "no exec process is left", || !lab.ok(&["exec", "c1", "--", "/bin/ps"]).stdout.contains("/bin/cat"));
}

#[test]
#[ignore = "long: needs a quiet machine"]
fn beside_idle_streams_reports_arrive_in_time() {
    lab::long_form(idle_streams_never_block_containers_or_dns);
}
