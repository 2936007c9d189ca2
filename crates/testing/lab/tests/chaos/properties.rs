//! The properties that must hold after the faults have ended.

use crate::{
    TIMEOUT, log,
    model::{Model, State},
};
use api::{
    plan::Wanted,
    report::{Health, Phase},
    view::ContainerView,
};
use lab::{Client, Lab, eventually};
use std::{collections::BTreeSet, fs, time::Duration};

/// The time after the last fault within which all acknowledged changes must take effect. An upgrade spends ten seconds of it
/// monitoring its new instances.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(20);

/// Counts the container programs that run on all servers, according to `/proc`.
fn count_programs(lab: &Lab) -> usize {
    let all = lab.servers().into_iter().flat_map(|server| lab.processes(&server));
    all.filter(|process| process.argv.first().is_some_and(|program| program == "/bin/sleep")).count()
}

/// Waits until neither the API nor the process list shows a container.
pub fn wait_until_empty(lab: &Lab) {
    eventually(TIMEOUT, "no container is left", || lab.containers().is_empty() && count_programs(lab) == 0);
}

fn is_running(one: &ContainerView) -> bool {
    one.phase == Some(Phase::Running) && one.health == Some(Health::Healthy) && one.wanted == Some(Wanted::Run)
}

/// Asserts that the cluster converges on the acknowledged state: each replica of a job runs once, each container is running or
/// stopped as requested, and the number of processes matches.
pub fn assert_converges(lab: &Lab, model: &mut Model) {
    let state = model.observe(lab);
    // After an interrupted start or stop the container's desired state is unknown, so start it.
    for (name, lone) in &state.containers {
        if !model.should_run.contains_key(&lone.mark) {
            lab.ok(&["start", name, "--detach"]);
            model.should_run.insert(lone.mark.clone(), true);
        }
    }
    let on: BTreeSet<&str> =
        state.containers.iter().filter(|(_, lone)| model.should_run[&lone.mark]).map(|(name, _)| name.as_str()).collect();
    let slots = state.jobs.iter().flat_map(|(name, job)| (1..=job.count).map(move |slot| format!("{name}/{slot}")));
    let wanted: BTreeSet<String> = slots.chain(on.into_iter().map(str::to_owned)).collect();
    let mut last = String::new();
    let began = base::env::instant();
    while let Err(why) = check_state(lab, &state, &wanted) {
        if why != last {
            log(&format!("not yet: {why}"));
            last.clone_from(&why);
        }
        assert!(
            began.elapsed() < CONVERGE_TIMEOUT,
            "not as acknowledged after {CONVERGE_TIMEOUT:?}: {why}\n{:#?}",
            lab.containers()
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    log(&format!("{} instances and containers as acknowledged after {:?}", wanted.len(), began.elapsed()));
    assert_eq!(model.observe(lab), state);
}

fn check_state(lab: &Lab, state: &State, wanted: &BTreeSet<String>) -> Result<(), String> {
    let all = lab.containers();
    let ids: BTreeSet<_> = all.iter().filter_map(|one| one.id).collect();
    let addresses: BTreeSet<_> = all.iter().filter_map(|one| one.address).collect();
    assert_eq!((ids.len(), addresses.len()), (all.len(), all.len()), "an instance or an address twice, or without: {all:#?}");
    let up: Vec<&str> = all.iter().filter(|one| is_running(one)).map(|one| one.name.as_str()).collect();
    let missing: Vec<_> = wanted.iter().filter(|name| !up.contains(&name.as_str())).collect();
    if up.len() != wanted.len() || !missing.is_empty() || all.len() > wanted.len() + state.containers.len() {
        return Err(format!("{} of {} run, without {missing:?}", up.len(), wanted.len()));
    }
    let programs = count_programs(lab);
    if programs != wanted.len() {
        return Err(format!("{programs} programs for {} that should run", wanted.len()));
    }
    check_dns(lab, state, &all)
}

/// Checks that every server's DNS resolves each job to exactly the addresses of its instances.
fn check_dns(lab: &Lab, state: &State, all: &[ContainerView]) -> Result<(), String> {
    for server in lab.servers() {
        let (netns, resolver) = (lab.netns(&server), lab.resolver(&server));
        for name in state.jobs.keys() {
            let instances = all.iter().filter(|one| one.job.as_ref().is_some_and(|job| job.as_str() == name));
            let expected: BTreeSet<_> = instances.filter_map(|one| one.address).collect();
            let found =
                netns.run(|| Client::resolve(resolver, &format!("{name}.internal"))).map_err(|error| error.to_string())?;
            if found.len() != expected.len() || !found.iter().all(|address| expected.contains(address)) {
                return Err(format!("{name} is {found:?} on {server}, not {expected:?}"));
            }
        }
    }
    Ok(())
}

/// Removes all jobs and containers.
pub fn remove_all(lab: &Lab, model: &mut Model) {
    let state = model.observe(lab);
    let jobs: Vec<&str> = state.jobs.keys().map(String::as_str).collect();
    let lone: Vec<&str> = state.containers.keys().map(String::as_str).collect();
    if !jobs.is_empty() {
        lab.ok(&[&["deljob"], &jobs[..]].concat());
    }
    if !lone.is_empty() {
        lab.ok(&[&["rm", "-f"], &lone[..]].concat());
    }
    model.reset();
    wait_until_empty(lab);
}

/// The memory and file descriptors that a Roost process uses while no container runs.
#[derive(Clone, Debug)]
pub struct Footprint {
    name: String,
    pid: i32,
    kibibytes: u64,
    descriptors: u64,
}

impl Footprint {
    /// Measures the manager, the agents and the daemons that supervise them.
    pub fn measure_all(lab: &Lab) -> Vec<Self> {
        let own = lab.servers().into_iter().flat_map(|server| {
            ["daemon", "manager", "agent"].map(|word| (lab.roost_process(&server, word), format!("{word} of {server}")))
        });
        let all: Vec<_> = own.filter_map(|(process, name)| Some(Self::measure(process?.pid, name))).collect();
        all.iter().for_each(|size| log(&format!("{}: {} KiB, {} descriptors", size.name, size.kibibytes, size.descriptors)));
        all
    }

    fn measure(pid: i32, name: String) -> Self {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        let kibibytes = line.trim().trim_end_matches("kB").trim().parse().unwrap();
        Self { name, pid, kibibytes, descriptors: fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count() as u64 }
    }
}

/// The number of additional file descriptors that is tolerated when there are few samples. This slack, like that for memory,
/// covers pooled connections and pages that the allocator has not released.
const DESCRIPTOR_SLACK: u64 = 8;
const KIBIBYTE_SLACK: u64 = 1024;
/// With at least this many samples, one outlier cannot affect the median, so the limit of 20 % growth applies without extra
/// tolerance.
const SAMPLES_WITHOUT_SLACK: usize = 9;

/// Returns the median of one measurement of a process over the samples.
fn median(samples: &[Vec<Footprint>], pid: i32, measure: fn(&Footprint) -> u64) -> u64 {
    let mut all: Vec<u64> = samples.iter().flatten().filter(|size| size.pid == pid).map(measure).collect();
    all.sort_unstable();
    all[all.len() / 2]
}

/// Asserts that long-running processes use at most 20 % more memory and descriptors in the last third of the samples than in the
/// first third.
pub fn assert_no_growth(samples: &[Vec<Footprint>]) {
    let third = samples.len().div_ceil(3);
    let (first, last) = (&samples[..third], &samples[samples.len() - third..]);
    let lives = |size: &&Footprint| samples.iter().all(|look| look.iter().any(|one| one.pid == size.pid));
    let spared: Vec<&Footprint> = samples[0].iter().filter(lives).collect();
    assert!(spared.len() >= 5, "the manager, two agents and two daemons were spared: {samples:?}");
    let (few_kibibytes, few_descriptors) =
        if samples.len() < SAMPLES_WITHOUT_SLACK { (KIBIBYTE_SLACK, DESCRIPTOR_SLACK) } else { (0, 0) };
    let mut grown = Vec::new();
    for Footprint { name, pid, .. } in spared {
        let [memory, files] = [(|size| size.kibibytes) as fn(&Footprint) -> u64, |size| size.descriptors]
            .map(|held| (median(first, *pid, held), median(last, *pid, held)));
        let line = format!("{name}: from {} to {} KiB, from {} to {} descriptors", memory.0, memory.1, files.0, files.1);
        log(&line);
        if memory.1 > memory.0 * 6 / 5 + few_kibibytes || files.1 > files.0 * 6 / 5 + few_descriptors {
            grown.push(line);
        }
    }
    assert!(grown.is_empty(), "grew by more than 20 %: {grown:#?}");
}
