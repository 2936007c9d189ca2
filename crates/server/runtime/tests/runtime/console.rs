//! Tests for consoles: output arrives unchanged, input reaches the program, and a slow client blocks nothing else.

use crate::test_bed::{NO_GRACE, TestBed, WAIT_TIMEOUT, until};
use driver::runtime::{Console, Inspect as _, PodRun, PodState};
use model::{
    InstanceId,
    stream::{FrameKind, LogLine},
};
use std::{
    io::{ErrorKind, Read as _, Write as _},
    os::unix::net::UnixStream,
    time::{Duration, Instant},
};

/// A client that is attached to a container's console, with everything that it has received.
pub struct ConsoleClient {
    stream: UnixStream,
    console: (bool, bool),
    bytes: Vec<u8>,
    out: Vec<u8>,
    err: Vec<u8>,
    missed: u64,
    exit: Option<(i32, String)>,
}

impl ConsoleClient {
    pub fn attach(bed: &TestBed, id: InstanceId, whole: bool) -> Self {
        let Console { stream, terminal, input, .. } = bed.inspector().attach(id, None, whole).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
        let (bytes, out, err) = (Vec::new(), Vec::new(), Vec::new());
        Self { stream, console: (terminal, input), bytes, out, err, missed: 0, exit: None }
    }

    fn send_frame(&mut self, kind: FrameKind, bytes: &[u8]) {
        let length = u32::try_from(bytes.len()).unwrap().to_be_bytes();
        self.stream.write_all(&[&[kind as u8][..], &length, bytes].concat()).unwrap();
    }

    pub fn send_input(&mut self, text: &str) {
        self.send_frame(FrameKind::Stdin, text.as_bytes());
    }

    /// Reads from the stream once and decodes the complete frames. Returns false if the stream has ended.
    fn receive(&mut self) -> bool {
        let mut buffer = vec![0; 100_000];
        match self.stream.read(&mut buffer) {
            Ok(0) => return false,
            Ok(length) => self.bytes.extend_from_slice(&buffer[..length]),
            Err(error) => return matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        }
        while let Some(header) = self.bytes.first_chunk::<5>().copied() {
            let length = u32::from_be_bytes([header[1], header[2], header[3], header[4]]) as usize;
            if self.bytes.len() < 5 + length {
                break;
            }
            let payload: Vec<u8> = self.bytes.drain(..5 + length).skip(5).collect();
            match FrameKind::from_byte(header[0]).unwrap() {
                FrameKind::Stdout => self.out.extend(payload),
                FrameKind::Stderr => self.err.extend(payload),
                FrameKind::Missed => self.missed += u64::from_be_bytes(payload[..].try_into().unwrap()),
                FrameKind::Exit => {
                    let (code, why) = payload.split_first_chunk::<4>().unwrap();
                    self.exit = Some((i32::from_be_bytes(*code), String::from_utf8(why.to_vec()).unwrap()));
                }
                other => panic!("{other:?}"),
            }
        }
        true
    }

    fn wait_for_output(&mut self, what: &str) {
        let begin = Instant::now();
        while !self.text().contains(what) {
            assert!(self.receive() && begin.elapsed() < WAIT_TIMEOUT, "not in time: {what:?} in {:?}", self.text());
        }
    }

    fn wait_for_exit(&mut self) -> i32 {
        let begin = Instant::now();
        while self.receive() {
            assert!(begin.elapsed() < WAIT_TIMEOUT, "it does not end: {:?}", self.text());
        }
        self.exit.as_ref().unwrap_or_else(|| panic!("no exit code: {:?}", self.text())).0
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.out).into_owned()
    }
}

fn with_stdin(bed: &TestBed, script: &str) -> PodRun {
    let mut pod = bed.pod(script);
    pod.containers[0].stdin = true;
    pod
}

fn with_terminal(bed: &TestBed, script: &str) -> PodRun {
    let mut pod = bed.pod(script);
    pod.containers[0].terminal = true;
    pod
}

fn with_awaited_client(bed: &TestBed, script: &str) -> PodRun {
    let mut pod = with_stdin(bed, script);
    pod.containers[0].awaited = true;
    pod
}

#[test]
fn a_terminal_shows_its_prompt_takes_keys_and_has_a_size() {
    let bed = TestBed::app();
    let mut pod = with_terminal(
        &bed,
        "tty; stty size; printf 'name? '; read line; echo got $line; stty size; trap 'echo caught; exit 4' INT; echo ready; while :; do sleep 0.05; done",
    );
    pod.containers[0].size = Some((91, 27));
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "27 91");
    assert!(bed.log(pod.id, "main").contains(&"/dev/pts/0".to_owned()));
    let mut client = ConsoleClient::attach(&bed, pod.id, false);
    assert_eq!(client.console, (true, true));
    client.wait_for_output("name? ");
    assert_eq!(client.text(), "name? ", "it begins with the line that is being written");
    client.send_frame(FrameKind::Resize, &[0, 100, 0, 40]);
    client.send_input("word\n");
    client.wait_for_output("got word\r\n40 100\r\n");
    client.wait_for_output("ready");
    let mut other = ConsoleClient::attach(&bed, pod.id, false);
    client.send_input("\u{3}");
    client.wait_for_output("^C");
    other.wait_for_output("caught");
    assert_eq!((client.wait_for_exit(), other.wait_for_exit()), (4, 4));
    bed.until_stopped(pod.id);
    let log = bed.log(pod.id, "main");
    assert!(log.contains(&"name? word".to_owned()) && log.contains(&"got word".to_owned()), "{log:?}");
    assert!(bed.inspector().attach(pod.id, None, false).is_err());
}

#[test]
fn stdin_stays_open_across_clients_until_one_closes_it() {
    let bed = TestBed::app();
    let pod = with_stdin(&bed, "printf '> '; while read line; do echo got $line; done; echo done; exit 6");
    bed.rt().ensure(&pod).unwrap();
    for word in ["one", "two"] {
        let mut client = ConsoleClient::attach(&bed, pod.id, false);
        assert_eq!(client.console, (false, true));
        client.send_input(&format!("{word}\n"));
        client.wait_for_output(&format!("got {word}\n"));
    }
    assert_eq!(bed.status(pod.id).state, PodState::Running);
    let mut client = ConsoleClient::attach(&bed, pod.id, false);
    client.send_input("thr");
    client.send_input("ee\n");
    client.send_frame(FrameKind::Stdin, b"");
    assert_eq!(client.wait_for_exit(), 6);
    assert_eq!(client.text(), "got three\ndone\n");
    let pod = bed.pod("cat; echo nothing to read");
    assert_eq!(bed.run(&pod).0, Some(0));
}

#[test]
fn input_that_is_not_read_waits_and_none_of_it_is_lost() {
    let bed = TestBed::app();
    let pod = with_stdin(&bed, "while [ ! -e /go ]; do sleep 0.05; done; md5sum; wc -c < /dev/null");
    let pid = bed.rt().ensure(&pod).unwrap().pid.unwrap();
    let mut client = ConsoleClient::attach(&bed, pod.id, false);
    let much: Vec<u8> = (0..3_000_000_u32).map(|n| (n * 7 % 253) as u8).collect();
    let sums = std::thread::scope(|scope| {
        let (mut to, sent) = (client.stream.try_clone().unwrap(), &much);
        let sender = scope.spawn(move || {
            for chunk in sent.chunks(50_000) {
                let length = u32::try_from(chunk.len()).unwrap().to_be_bytes();
                to.write_all(&[&[0][..], &length, chunk].concat()).unwrap();
            }
            to.write_all(&[0; 5]).unwrap();
        });
        // The shim must keep serving other clients while the input is blocked.
        until("the shim answers while its program does not read", || bed.status(pod.id).state == PodState::Running);
        std::fs::write(format!("/proc/{pid}/root/go"), "").unwrap();
        sender.join().unwrap();
        client.wait_for_exit();
        client.text()
    });
    std::fs::write(bed.dir.path().join("much"), &much).unwrap();
    let own = std::process::Command::new("md5sum").arg(bed.dir.path().join("much")).output().unwrap();
    assert_eq!(sums[..32], String::from_utf8(own.stdout).unwrap()[..32]);
}

#[test]
fn an_awaited_client_receives_every_byte_unchanged() {
    let bed = TestBed::app();
    let pod = with_awaited_client(&bed, "cat; echo no >&2; head -c 3000000 /dev/zero; printf '\\377end'; exit 3");
    bed.rt().ensure(&pod).unwrap();
    let mut client = ConsoleClient::attach(&bed, pod.id, true);
    client.send_frame(FrameKind::Stdin, b"in\r\xfe");
    client.send_frame(FrameKind::Stdin, b"");
    // Read more slowly than the program writes, but keep reading.
    while client.exit.is_none() && client.receive() {
        std::thread::sleep(Duration::from_millis(3));
    }
    assert_eq!((client.exit, client.missed), (Some((3, String::new())), 0));
    assert_eq!(client.err, b"no\n");
    assert!(client.out.starts_with(b"in\r\xfe\0\0") && client.out.ends_with(b"\0\xffend"));
    assert_eq!(client.out.len(), 4 + 3_000_000 + 4);
    bed.until_stopped(pod.id);
    assert_eq!(bed.status(pod.id).exit_code, Some(3));
}

#[test]
fn an_awaited_client_may_attach_after_the_exit() {
    let bed = TestBed::app();
    let pod = with_awaited_client(&bed, "echo quick; exit 5");
    bed.rt().ensure(&pod).unwrap();
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(bed.status(pod.id).state, PodState::Running, "its output waits, and so does its end");
    let mut client = ConsoleClient::attach(&bed, pod.id, true);
    assert_eq!(client.wait_for_exit(), 5);
    assert_eq!(client.text(), "quick\n");
    bed.until_stopped(pod.id);
    assert_eq!(bed.log(pod.id, "main"), ["quick"]);
}

#[test]
fn waiting_for_a_client_ends_on_timeout_or_stop() {
    let bed = TestBed::app();
    let (left, stopped) = (with_awaited_client(&bed, "echo quick; exit 5"), with_awaited_client(&bed, "echo quick; exit 5"));
    bed.rt().ensure(&left).unwrap();
    bed.rt().ensure(&stopped).unwrap();
    // Wait for the program to exit. The stop is meant to end only the shim's wait for a client, and would kill a program that has
    // not run yet.
    let runs = |pid| std::fs::read_link(format!("/proc/{pid}/exe")).is_ok();
    crate::test_bed::until("the program has ended", || !bed.status(stopped.id).pid.is_some_and(runs));
    let begin = Instant::now();
    bed.rt().stop(stopped.id, NO_GRACE).unwrap();
    assert!(begin.elapsed() < Duration::from_secs(5));
    bed.until_stopped(left.id);
    for pod in [left, stopped] {
        assert_eq!((bed.status(pod.id).exit_code, bed.log(pod.id, "main")), (Some(5), vec!["quick".to_owned()]));
    }
}

/// Returns the private memory of the test bed's shim, in KiB.
fn shim_private_kib(bed: &TestBed) -> u64 {
    let rollup = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", bed.shims()[0])).unwrap();
    let lines = rollup.lines().filter(|line| line.starts_with("Private_"));
    lines.map(|line| line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn a_client_that_does_not_read_holds_up_neither_program_nor_log() {
    let bed = TestBed::app();
    let pod = with_stdin(&bed, "read go; seq 1 1000000; echo all; read go");
    bed.rt().ensure(&pod).unwrap();
    let mut client = ConsoleClient::attach(&bed, pod.id, false);
    client.send_input("go\n");
    bed.until_logged(pod.id, "all");
    let path = bed.options.log_dir.join(pod.id.to_string()).join("main.log");
    let text = std::fs::read_to_string(path).unwrap();
    let lines: Vec<LogLine> = text.lines().map(|line| model::json::from_str(line).unwrap()).collect();
    let numbers: Vec<u32> = lines.iter().filter_map(|line| line.message.parse().ok()).collect();
    // The newest log file must have consecutive lines, up to the last one.
    assert!(numbers.len() > 100 && numbers.windows(2).all(|two| two[0] + 1 == two[1]));
    assert_eq!(numbers.last(), Some(&1_000_000));
    let private = shim_private_kib(&bed);
    eprintln!("private memory of the shim with a slow client: {private} KiB");
    assert!(private < 4096, "{private} KiB private, in a build without optimisation");
    // The slow client's input still arrives, and it finally receives the number of bytes that it missed.
    client.send_input("go\n");
    assert_eq!(client.wait_for_exit(), 0);
    let all: u64 = (1..=1_000_000_u32).map(|n| n.to_string().len() as u64 + 1).sum::<u64>() + 4;
    assert!(client.missed > 0 && client.out.len() as u64 + client.missed == all, "{} {}", client.out.len(), client.missed);
    bed.rt().remove(pod.id).unwrap();
    until("the shim is gone", || bed.shims().is_empty());
}

#[test]
fn an_awaited_client_may_stall_and_still_gets_every_byte() {
    let bed = TestBed::app();
    // With the small output, the program exits before the client resumes reading. With the large one, the program blocks until
    // the client resumes.
    for bytes in [60_000, 9_000_000] {
        let pod = with_awaited_client(&bed, &format!("yes | head -c {bytes}; echo end; exit 7"));
        bed.rt().ensure(&pod).unwrap();
        let mut client = ConsoleClient::attach(&bed, pod.id, true);
        std::thread::sleep(Duration::from_secs(6));
        assert!(bytes < 100_000 || shim_private_kib(&bed) < 6144, "{} KiB private", shim_private_kib(&bed));
        assert_eq!((client.wait_for_exit(), client.out.len(), client.missed), (7, bytes + 4, 0));
        bed.rt().remove(pod.id).unwrap();
        until("the shim is gone", || bed.shims().is_empty());
    }
}

#[test]
fn the_console_limit_does_not_lock_out_the_agent() {
    let bed = TestBed::app();
    let pod = with_terminal(&bed, "echo ready; sleep 600");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let inspector = bed.inspector();
    let held: Vec<Console> = (0..16).map(|_| inspector.attach(pod.id, None, false).unwrap()).collect();
    let refused = inspector.attach(pod.id, None, false).err().unwrap();
    assert_eq!(refused.message, "16 clients are attached to the container already: detach one first");
    assert_eq!(bed.status(pod.id).state, PodState::Running);
    drop(held);
    until("a console can attach again", || inspector.attach(pod.id, None, false).is_ok());
    bed.rt().stop(pod.id, NO_GRACE).unwrap();
}
