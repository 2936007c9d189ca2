//! Tests that reads, writes and conditional writes through all managers are linearizable under kills, pauses and partitions.
//!
//! `ROOST_HISTORY_SECONDS` sets the duration, and `ROOST_TEST_SEED` the faults.

use super::{
    fixture::{Cluster, MANAGERS, TIMEOUT, others},
    history::{Access, Operation, is_linearizable},
    http::{ApiSocket, Versioned},
};
use lab::{OUTSIDE, RequestLoop, Requests, Rng, eventually_some};
use nix::sys::signal::Signal;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

const CLIENTS: usize = 6;
/// The logical time after which the clients move on by one register. The checker's time grows with the square of a history.
const TICKS_PER_REGISTER: u64 = 800;

/// The histories of all registers, each of which is a config.
#[derive(Default)]
struct Recorder {
    clock: AtomicU64,
    histories: Mutex<BTreeMap<String, Vec<Operation>>>,
}

impl Recorder {
    /// Returns a logical time that is unique and not 0.
    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst) + 1
    }

    fn record(&self, register: &str, operation: Operation) {
        self.histories.lock().unwrap().entry(register.to_owned()).or_default().push(operation);
    }

    /// Reads a register. A read that fails or is marked as stale is not recorded.
    fn read(&self, socket: &ApiSocket, register: &str) -> Option<Versioned> {
        let called = self.tick();
        let found = socket.read(register)?;
        self.record(register, Operation { access: Access::Read(found.value), called, returned: Some(self.tick()) });
        Some(found)
    }

    /// Writes the time of the call to a register. With `expected`, the register must still have that version.
    fn write(&self, socket: &ApiSocket, register: &str, expected: Option<Versioned>) -> bool {
        let called = self.tick();
        let status = socket.write(register, called, expected.map(|old| old.generation)).map(|response| response.status);
        let returned = (status == Some(200)).then(|| self.tick());
        if status != Some(409) {
            let access = expected.map_or(Access::Write(called), |old| Access::Swap { from: old.value, to: called });
            self.record(register, Operation { access, called, returned });
        }
        returned.is_some()
    }
}

/// Starts a client of one manager. The loop counts the acknowledged writes.
fn start_client(cluster: &Cluster, recorder: &Arc<Recorder>, number: usize) -> RequestLoop {
    let (socket, recorder) = (cluster.socket(MANAGERS[number % MANAGERS.len()]), Arc::clone(recorder));
    let mut rng = Rng(number as u64);
    Requests::start_with(&cluster.lab.netns(OUTSIDE), move |_| {
        std::thread::sleep(Duration::from_millis(rng.next_below(120)));
        let register = format!("r{}", recorder.tick() / TICKS_PER_REGISTER + rng.next_below(2));
        let is_written = if rng.next_below(3) == 0 {
            recorder.write(&socket, &register, None)
        } else {
            let found = recorder.read(&socket, &register);
            found.is_some() && rng.next_below(2) == 0 && recorder.write(&socket, &register, found)
        };
        Ok(is_written.then(String::new))
    })
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Kills the manager and its etcd.
    Kill,
    PowerOff,
    /// Powers the other two managers off.
    LoseQuorum,
    /// Pauses the manager and its etcd.
    Pause,
    /// Pauses either the manager or its etcd.
    PauseOne,
    /// Cuts the manager off from this number of the others.
    Partition(usize),
}

/// Injects a random fault, mostly into the leader, and ends it.
fn inject_fault(cluster: &Cluster, rng: &mut Rng) {
    use Fault::{Kill, LoseQuorum, Partition, Pause, PauseOne, PowerOff};
    let leader = cluster.leader(&MANAGERS);
    let victim = *rng.choose(&[leader, leader, "s1", "s2", "s3"]);
    let fault = *rng.choose(&[Kill, PowerOff, LoseQuorum, Pause, PauseOne, Partition(1), Partition(2)]);
    let (duration, choice) = (Duration::from_millis(500 + rng.next_below(9500)), rng.next_below(2) as usize);
    eprintln!("{fault:?} on {victim} for {duration:?}, while {leader} leads");
    match fault {
        Kill => cluster.signal(victim, Signal::SIGKILL),
        PowerOff => cluster.sandbox("kill", victim),
        LoseQuorum => others(victim).into_iter().for_each(|manager| cluster.sandbox("kill", manager)),
        Pause => cluster.signal(victim, Signal::SIGSTOP),
        PauseOne => cluster.control_plane(victim).iter().skip(choice).take(1).for_each(|one| one.try_signal(Signal::SIGSTOP)),
        Partition(count) => cluster.partition(victim, &others(victim)[..count]),
    }
    std::thread::sleep(duration);
    match fault {
        Kill => {}
        PowerOff => cluster.sandbox("start", victim),
        LoseQuorum => others(victim).into_iter().for_each(|manager| cluster.sandbox("start", manager)),
        Pause | PauseOne => cluster.signal(victim, Signal::SIGCONT),
        Partition(_) => cluster.reconnect(victim),
    }
}

#[test]
#[ignore = "long: injects faults for 30 minutes"]
fn concurrent_clients_of_all_managers_see_one_history() {
    let setting = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seconds = setting("ROOST_HISTORY_SECONDS").unwrap_or(1800);
    let mut rng = Rng(lab::seed());
    let (cluster, recorder) = (&Cluster::up(3), Arc::new(Recorder::default()));
    let clients: Vec<_> = (0..CLIENTS).map(|number| start_client(cluster, &recorder, number)).collect();
    let began = base::env::instant();
    while began.elapsed().as_secs() < seconds {
        std::thread::sleep(Duration::from_secs(3));
        eprint!("at {}: ", recorder.tick());
        inject_fault(cluster, &mut rng);
    }
    let writes: Vec<u64> = clients.into_iter().map(|client| client.stop().good).collect();

    // The last reads show whether a later fault has lost the writes to an earlier register.
    let registers: Vec<String> = recorder.histories.lock().unwrap().keys().cloned().collect();
    for register in &registers {
        for manager in MANAGERS {
            eventually_some(TIMEOUT, "a last read", || recorder.read(&cluster.socket(manager), register));
        }
    }
    let histories = recorder.histories.lock().unwrap();
    let all = || histories.values().flatten();
    let unknown = all().filter(|operation| operation.returned.is_none()).count();
    eprintln!("{} operations, {unknown} with an unknown outcome; acknowledged writes of each client: {writes:?}", all().count());
    for (register, history) in histories.iter() {
        assert!(is_linearizable(history), "{register} is not linearizable: {history:?}");
    }
    assert!(writes.iter().all(|count| *count > seconds / 2), "too few writes were acknowledged");
}
