//! Runs random sequences of commands on containers and jobs whose data directories hold marker files. After each command every
//! marker must still exist, unless the command warned of its loss. Set `ROOST_TEST_SEED` to repeat a sequence.

use super::{IDLE, build, read_marks, write_marks};
use crate::{ok, script};
use lab::{Lab, Output, Rng, command_line::words};
use std::{collections::BTreeMap, fs};

/// One mount point for each kind of data: a named volume, `-v /path`, the image's `VOLUME`, and a bind mount.
const DIRECTORIES: [&str; 4] = ["/named", "/anonymous", "/declared", "/host"];
const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
/// The maximum number of containers at any time. The same limit applies separately to jobs.
const WORKLOADS_MAX: usize = 3;

/// The expected text of the marker file in each data directory of one container or job replica.
type Marks = BTreeMap<&'static str, String>;

/// A container or job, with the marker files that the test expects it to have.
#[derive(Clone)]
struct Workload {
    name: String,
    /// The name used for its named volume and for its bind-mounted directory.
    volume: String,
    directories: Vec<&'static str>,
    /// The expected marker files: one entry for a container, or one for each slot (numbered replica) that a job has ever had.
    marks: Vec<Marks>,
    /// The number of running instances.
    count: usize,
    is_job: bool,
}

impl Workload {
    fn instance(&self, index: usize) -> String {
        if self.is_job { format!("{}/{}", self.name, index + 1) } else { self.name.clone() }
    }

    /// Returns the command line that creates this workload. For a container, `verb` is `run -d` or `create`.
    fn create_line(&self, verb: &str) -> String {
        let Self { name, volume, count, .. } = self;
        let flag = |directory: &&str| match *directory {
            "/named" => format!("-v {volume}:/named "),
            "/anonymous" => "-v /anonymous ".to_owned(),
            "/host" => format!("-v /run/data/{volume}:/host "),
            _ => String::new(),
        };
        let flags: String = self.directories.iter().map(flag).collect();
        let image = if self.directories.contains(&"/declared") { "declares" } else { "tiny" };
        match self.is_job {
            true => format!("job add {image} {count} --name {name} --per-server 1 {flags}{IDLE}"),
            false => format!("{verb} {name} {image} {flags}{IDLE}"),
        }
    }
}

struct Scenario {
    lab: Lab,
    rng: Rng,
    workloads: Vec<Workload>,
    /// A counter that makes names and markers unique.
    serial: u32,
}

#[test]
fn marked_data_survives_random_commands() {
    let seed = lab::seed();
    let mut run = Scenario { lab: Lab::with_tiny(3), rng: Rng(seed), workloads: Vec::new(), serial: 0 };
    build(&run.lab, "declares", "VOLUME /declared");
    run.add(false);
    run.add(true);
    for _ in 0..if lab::is_long() { 250 } else { 16 } {
        run.step();
        run.check();
    }
}

impl Scenario {
    fn unique(&mut self, prefix: &str) -> String {
        self.serial += 1;
        format!("{prefix}{}", self.serial)
    }

    fn random_below(&mut self, bound: usize) -> usize {
        usize::try_from(self.rng.next_below(bound as u64)).unwrap()
    }

    fn ok(&self, line: &str) -> Output {
        eprintln!("roost {line}");
        ok(&self.lab, line)
    }

    fn step(&mut self) {
        let at = self.random_below(self.workloads.len());
        let is_job = self.workloads[at].is_job;
        let has_room = self.workloads.iter().filter(|one| one.is_job == is_job).count() < WORKLOADS_MAX;
        match (self.random_below(10), is_job) {
            (0, _) if has_room => self.add(is_job),
            (0, _) => self.remove(at),
            (1, _) => drop(self.ok("volume prune --all --force")),
            (2, _) => self.drain(),
            (3, _) => self.clone_and_remove(at),
            (4, _) => self.read_with_volumes_from(at),
            (5 | 6, true) => self.upgrade(at),
            (7, true) => self.scale(at),
            (_, true) => self.add_job_again(at),
            (5, false) => self.rename(at),
            (6, false) => self.relocate(at),
            (7, false) => self.run_again(at),
            (_, false) => self.restore(at),
        }
    }

    /// Checks all marker files, then writes new ones so that stale data cannot be mistaken for current data.
    fn check(&mut self) {
        for at in 0..self.workloads.len() {
            for index in 0..self.workloads[at].count {
                if let Some(expected) = self.workloads[at].marks.get(index) {
                    self.expect(&self.workloads[at].instance(index), expected);
                }
                self.write(at, index);
            }
        }
    }

    #[track_caller]
    fn expect(&self, instance: &str, expected: &Marks) {
        let directories = Vec::from_iter(expected.keys().copied()).join(" ");
        let wanted = Vec::from_iter(expected.values().cloned()).join(" ");
        assert_eq!(read_marks(&self.lab, instance, &directories), wanted, "{directories} of {instance}");
    }

    fn write(&mut self, at: usize, index: usize) {
        let text = self.unique("mark");
        let one = &mut self.workloads[at];
        write_marks(&self.lab, &one.instance(index), &one.directories.join(" "), &text);
        one.marks.resize(one.marks.len().max(index + 1), Marks::new());
        one.marks[index] = one.directories.iter().map(|directory| (*directory, text.clone())).collect();
    }

    /// Adds a random job or container. A container gets its first markers through `cp` before it starts.
    fn add(&mut self, is_job: bool) {
        let (name, chosen) = (self.unique(if is_job { "job" } else { "box" }), 1 + self.random_below(15));
        let directories = DIRECTORIES.into_iter().enumerate().filter(|(bit, _)| chosen >> bit & 1 == 1).map(|(_, path)| path);
        let count = if is_job { 1 + self.random_below(2) } else { 1 };
        let one = Workload { volume: name.clone(), name, directories: directories.collect(), marks: Vec::new(), count, is_job };
        self.ok(&one.create_line("create"));
        if !is_job {
            let folder = self.lab.files().join("marked");
            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join("mark"), "copied\n").unwrap();
            for directory in &one.directories {
                self.ok(&format!("cp {}/. {}:{directory}", folder.display(), one.name));
            }
            self.ok(&format!("start {}", one.name));
            self.expect(&one.name, &one.directories.iter().map(|directory| (*directory, "copied".to_owned())).collect());
        }
        self.workloads.push(one);
        (0..count).for_each(|index| self.write(self.workloads.len() - 1, index));
    }

    fn remove(&mut self, at: usize) {
        let one = self.workloads.remove(at);
        self.ok(&format!("{} {}", if one.is_job { "job delete" } else { "rm -f" }, one.name));
    }

    fn drain(&mut self) {
        let server = *self.rng.choose(&SERVERS);
        // An instance does not leave the server that has its data, so the drain may time out.
        let out = self.lab.roost(&["drain", server, "--timeout", "1s"]);
        assert!(matches!(out.code, 0 | 6), "{out}");
        self.ok(&format!("undrain {server}"));
    }

    /// Clones a workload, checks the clone's markers, overwrites them and removes the clone. The next `check` verifies that the
    /// original was not affected.
    fn clone_and_remove(&mut self, at: usize) {
        let (one, name, server) = (self.workloads[at].clone(), self.unique("twin"), *self.rng.choose(&SERVERS));
        let place = if one.is_job { name.clone() } else { format!("{server}:{name}") };
        let out = self.ok(&format!("clone {} {place} --start", one.instance(0)));
        let mut expected = one.marks[0].clone();
        if expected.remove("/host").is_some() {
            assert!(out.stderr.contains(&format!("/run/data/{} of", one.volume)), "{out}");
        }
        self.expect(&name, &expected);
        write_marks(&self.lab, &name, &Vec::from_iter(expected.keys().copied()).join(" "), "twin");
        self.ok(&format!("rm -f {name}"));
    }

    fn read_with_volumes_from(&mut self, at: usize) {
        let index = self.random_below(self.workloads[at].count);
        let one = &self.workloads[at];
        let read = format!("for d in {}; do cat $d/mark; done", one.directories.join(" "));
        let line = format!("run --rm --volumes-from {} tiny", one.instance(index));
        eprintln!("roost {line}");
        let expected: String = one.directories.iter().map(|directory| format!("{}\n", one.marks[index][directory])).collect();
        assert_eq!(script(&self.lab, &line, &read), expected);
    }

    /// Upgrades to an image with or without the `VOLUME`, and sometimes rolls back.
    fn upgrade(&mut self, at: usize) {
        let (name, image) = (self.workloads[at].name.clone(), *self.rng.choose(&["tiny", "declares"]));
        self.ok(&format!("job upgrade {name} --image {image} --monitor 0 --parallel 3"));
        if self.random_below(2) == 0 {
            self.ok(&format!("job rollback {name}"));
        }
    }

    fn scale(&mut self, at: usize) {
        let (name, down, up) = (self.workloads[at].name.clone(), self.random_below(2), 1 + self.random_below(3));
        self.ok(&format!("job scale {name} {down}"));
        self.ok("volume prune --all --force");
        self.ok(&format!("job scale {name} {up}"));
        self.workloads[at].count = up;
    }

    fn add_job_again(&mut self, at: usize) {
        self.ok(&format!("job delete {}", self.workloads[at].name));
        self.workloads[at].count = 1 + self.random_below(3);
        self.ok(&self.workloads[at].create_line(""));
    }

    fn rename(&mut self, at: usize) {
        let name = self.unique("box");
        self.ok(&format!("rename {} {name}", self.workloads[at].name));
        self.workloads[at].name = name;
    }

    /// Moves a container to a random server. The move may be rejected only because of a bind mount.
    fn relocate(&mut self, at: usize) {
        let line = format!("move {} {}", self.workloads[at].name, self.rng.choose(&SERVERS));
        eprintln!("roost {line}");
        let out = self.lab.roost(&words(&line));
        assert!(out.code == 0 || out.stderr.contains("/run/data/"), "{out}");
    }

    fn run_again(&mut self, at: usize) {
        let removed = self.ok(&format!("rm -f {}", self.workloads[at].name));
        self.ok(&self.workloads[at].create_line("run -d"));
        self.workloads[at].marks[0].retain(|directory, _| !removed.stderr.contains(directory));
    }

    /// Takes and restores a snapshot. Each directory must then have the marker file from before the snapshot, unless the command
    /// reported that the directory was not restored.
    fn restore(&mut self, at: usize) {
        let (before, snapshot, flag) = (self.workloads[at].clone(), self.unique("snap"), *self.rng.choose(&["", "--volumes"]));
        self.ok(&format!("snapshot {} {snapshot} {flag}", before.name));
        self.write(at, 0);
        let said = self.ok(&format!("snapshot restore {} {snapshot}", before.name)).stderr;
        for (directory, text) in &before.marks[0] {
            let is_excepted = match *directory {
                "/named" => said.contains(&format!("volume {} is not restored", before.volume)),
                "/host" => said.contains(&format!("/run/data/{} of the server is not restored", before.volume)),
                _ => false,
            };
            if !is_excepted {
                self.workloads[at].marks[0].insert(directory, text.clone());
            }
        }
    }
}
