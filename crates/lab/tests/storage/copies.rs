//! Copies with a declared loss: fail-over, its refusal, and the lease that keeps a second writer out.

use crate::{SOON, details, ok, refused, script, snapshots, tree, volume, words};
use lab::{Lab, eventually, eventually_some};
use nix::sys::signal::Signal;
use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

/// Writes the time to its volume, and then to a log that all servers see, with its own start and the last time that it found.
const WRITER: &str = "trap exit TERM; found=$(tail -n 1 /data/times); me=$EPOCHREALTIME; while :; do \
    now=$EPOCHREALTIME; echo $now >>/data/times; echo $me ${found:-0} $now >>/test/log; sleep 0.1; done";

/// One run of the writer, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
struct Run {
    began: f64,
    found: f64,
    last: f64,
}

fn now() -> f64 {
    Duration::from_millis(base::env::now_millis()).as_secs_f64()
}

struct Bed {
    lab: Lab,
    lease: f64,
}

impl Bed {
    /// The writer changes its user first, as database images do. That clears a parent-death signal.
    fn new(add: &str, lease: u8, rpo: u8) -> Self {
        let lab = Lab::with_tiny(3);
        fs::write(lab.files().join("writer"), WRITER).unwrap();
        fs::set_permissions(lab.files(), fs::Permissions::from_mode(0o777)).unwrap();
        ok(&lab, &format!("volume add data --server s2 --owner 1000 {add}"));
        script(
            &lab,
            &format!("run -d -v data:/data -v {}:/test db tiny", lab.files().display()),
            "exec busybox su user -c '. /test/writer'",
        );
        tree::fill(&volume(&lab, "s2", "data").join("fixed"));
        ok(&lab, &format!("volume set data --copies 2 --rpo {rpo} --lease {lease}"));
        Self { lab, lease: lease.into() }
    }

    /// Fails if two runs have ever overlapped.
    fn runs(&self) -> Vec<Run> {
        let (mut runs, log) = (Vec::<Run>::new(), fs::read_to_string(self.lab.files().join("log")).unwrap());
        for line in log.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            let [began, found, last] = line.split_whitespace().flat_map(str::parse).collect::<Vec<f64>>()[..] else {
                panic!("{line}")
            };
            runs.pop_if(|run| run.began == began);
            runs.push(Run { began, found, last });
        }
        assert!(runs.is_sorted_by(|one, next| one.last < next.began), "two writers: {runs:?}");
        runs
    }

    fn holder(&self) -> String {
        details(&self.lab, "data").view.server.unwrap().to_string()
    }

    fn fault(&self, verb: &str, server: &str) {
        self.lab.sandbox(&[verb, server]).run().must(0);
    }

    /// Waits until it writes, and a server other than the manager has a fresh copy. Returns the holder.
    fn protected(&self) -> String {
        let since = now();
        eventually(SOON, "it writes", || self.runs().last().unwrap().last > since);
        let holder = self.holder();
        let line = format!("volume set data --copy-on {}", if holder == "s2" { "s3" } else { "s2" });
        eventually(SOON, "it is copied", || {
            self.lab.roost(&words(&line)).code == 0 && self.lab.roost(&words("volume copies data")).code == 0
        });
        holder
    }

    /// Waits for the next run, and returns the one before with it.
    fn taken_over(&self, since: f64) -> [Run; 2] {
        eventually_some(SOON, "it runs again", || self.runs().last_chunk().copied().filter(|[_, next]| next.began > since))
    }
}

#[test]
fn a_copy_takes_over_from_a_holder_that_is_killed() {
    let bed = Bed::new("--size 128M", if lab::is_long() { 15 } else { 4 }, 60);
    let (lab, files) = (&bed.lab, tree::describe(&volume(&bed.lab, "s2", "data").join("fixed")));
    for round in 0..if lab::is_long() { 20 } else { 1 } {
        let holder = bed.protected();
        refused(lab, "volume failover data --accept-loss 1h", 4, "may still be writing");
        // Each kill comes at another time after the last copy.
        std::thread::sleep(Duration::from_millis(300 + round * 800));
        let killed = now();
        bed.fault("kill", &holder);
        let [old, new] = bed.taken_over(killed);
        eprintln!("back after {:.1} s, {:.1} s lost", new.began - killed, old.last - new.found);
        assert!(old.last - new.found <= 60.0 && (!lab::is_long() || new.began - killed <= bed.lease + 10.0));
        assert_eq!(tree::describe(&volume(lab, &bed.holder(), "data").join("fixed")), files);
        bed.fault("start", &holder);
        let lost = eventually_some(SOON, "its data is set aside", || snapshots(lab, "data").pop());
        let lost = format!("data@lost-{}", lost.strip_prefix(&format!("{holder}:lost-")).unwrap());
        ok(lab, &format!("volume clone {lost} rescued"));
        let times = fs::read_to_string(volume(lab, &holder, "rescued").join("times")).unwrap();
        assert!(times.lines().last().unwrap().parse::<f64>().unwrap() >= old.last);
        ok(lab, &format!("volume rm rescued {lost}"));
    }
    bed.runs();
}

#[test]
fn the_kernel_ends_the_lease_and_an_old_copy_needs_consent() {
    let bed = Bed::new("--driver dir", 4, 8);
    let (lab, holder) = (&bed.lab, bed.protected());
    // Copies pass through the manager, so they grow old while it is stopped. The writer goes on by the promise of the other server.
    let (manager, paused) = (lab.own("s1", "manager").unwrap(), now());
    manager.signal(Signal::SIGSTOP);
    eventually(SOON, "it writes beyond its lease", || bed.runs().last().unwrap().last > paused + bed.lease + 1.0);
    let stopped: Vec<_> = lab
        .processes(&holder)
        .into_iter()
        .filter(|one| ["daemon", "agent", "shim"].iter().any(|word| one.is_roost(word)))
        .collect();
    assert!(stopped.len() >= 3);
    stopped.iter().for_each(|process| process.signal(Signal::SIGSTOP));
    let since = now();
    manager.signal(Signal::SIGCONT);
    let command = eventually_some(SOON, "why says how to accept the loss", || {
        Some(lab.roost(&["why", "db"]).stdout.split_once("to accept that loss: roost ")?.1.trim().to_owned())
    });
    assert_eq!(bed.holder(), holder);
    refused(lab, "volume failover data --accept-loss 1s", 4, "8s are declared");
    ok(lab, &command);
    let [old, _] = bed.taken_over(since);
    eprintln!("the last write came {:.1} s after SIGSTOP", old.last - since);
    assert!(old.last <= since + bed.lease + 0.5);
    stopped.iter().for_each(|process| process.try_signal(Signal::SIGCONT));
    eventually(SOON, "its data is set aside", || !snapshots(lab, "data").is_empty());
    bed.runs();
}

/// Partitions end before, around and after the end of the lease. The simulation in `api` has thousands more.
#[test]
fn partitions_never_give_two_writers() {
    let (bed, mut dice) = (Bed::new("--driver dir", 4, 60), lab::Dice(16));
    for round in 0..if lab::is_long() { 50 } else { 1 } {
        let (holder, since) = (bed.protected(), now());
        let cut = if round % 5 == 4 { "s1" } else { &holder };
        bed.fault("cut", cut);
        match round {
            0 => assert!(bed.taken_over(since)[1].found > 0.0),
            _ => std::thread::sleep(Duration::from_millis(2_000 + dice.below(4_500))),
        }
        bed.fault("heal", cut);
    }
    let runs = bed.runs();
    eprintln!("{} runs, epoch {}", runs.len(), details(&bed.lab, "data").view.record.unwrap().epoch);
    assert!(runs.windows(2).all(|pair| pair[0].last - pair[1].found <= 60.0));
}
