//! The simulated operating system: machines, processes, a clock and a network, all on one thread.
//!
//! Every task belongs to a [`Process`], and runs on one Tokio runtime whose clock is paused. The clock jumps to the next timer
//! when no task can run. The state is thread-local, and each run has a thread of its own.

mod blocking;
mod environment;
mod libc_overrides;
mod logs;
mod machine;
pub mod network;
mod process;
mod trace;

pub use machine::{DiskFault, Machine};
pub use process::Process;
pub use trace::{Trace, count_lines, fail, has_failed, note};

use crate::random::Random;
use std::{
    cell::{Cell, OnceCell, RefCell},
    future::poll_fn,
    io,
    net::Ipv4Addr,
    panic::resume_unwind,
    path::{Path, PathBuf},
    pin::pin,
    rc::Rc,
    time::Duration,
};
use tokio::{runtime, task::LocalSet, time::Instant};

/// The wall-clock time at which every run starts, in milliseconds since the Unix epoch. It is in the past, so that the real
/// modification times of files never look old.
const START_MILLIS: u64 = 1_700_000_000_000;
/// The address of the machine on which the scenario and its API clients run.
const CLIENT_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 254);
/// The stack size of a run's thread. Futures are large in a debug build.
const STACK_BYTES: usize = 64 << 20;
/// The preferred parent of a run's directory. It is in memory, so flushes cost nothing.
const MEMORY_DIR: &str = "/dev/shm";

thread_local! {
    static START: OnceCell<Instant> = const { OnceCell::new() };
    /// The simulated time since the start, as of the last step.
    static ELAPSED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// The process whose code is running.
    static CURRENT: RefCell<Option<Rc<Process>>> = const { RefCell::new(None) };
    static DIRECTORY: OnceCell<PathBuf> = const { OnceCell::new() };
    /// The source of the random bytes that processes ask for.
    static ENTROPY: Random = const { Random::new(0) };
    /// The source of the operating system's own choices, such as delays and losses.
    static CHOICES: Random = const { Random::new(0) };
}

/// Runs a scenario in a new simulation, and returns its result and the trace. A panic of the scenario prints the end of the trace
/// and is passed on.
pub fn simulate<T: Send>(seed: u64, scenario: impl AsyncFnOnce() -> T + Send) -> io::Result<(T, Trace)> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("roost-sim-");
    let directory = builder.tempdir_in(MEMORY_DIR).or_else(|_| builder.tempdir())?;
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("simulation".to_owned()).stack_size(STACK_BYTES);
        let thread = thread.spawn_scoped(scope, || run_on_this_thread(seed, directory.path(), scenario))?;
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

fn run_on_this_thread<T>(seed: u64, directory: &Path, scenario: impl AsyncFnOnce() -> T) -> io::Result<(T, Trace)> {
    let seeds = Random::new(seed);
    ENTROPY.with(|random| random.reseed(seeds.bits()));
    CHOICES.with(|random| random.reseed(seeds.bits()));
    DIRECTORY.with(|cell| drop(cell.set(directory.to_owned())));
    let _overrides = libc_overrides::activate();
    let _logs = logs::capture();
    let _tail = trace::PrintOnPanic;
    let runtime = runtime::Builder::new_current_thread().enable_all().start_paused(true).build()?;
    let _context = runtime.enter();
    START.with(|start| start.set(base::env::timer())).ok();
    let client = Process::new("client", &Machine::new(CLIENT_ADDRESS));
    CURRENT.set(Some(Rc::clone(&client)));
    base::simulation::install(&environment::Simulated);
    wire::transport::simulation::install(&network::Simulated);
    let tasks = LocalSet::new();
    let _end = process::KillAllOnDrop;
    let mut scenario = pin!(scenario());
    let result = runtime.block_on(tasks.run_until(poll_fn(|cx| client.step(|| scenario.as_mut().poll(cx)))));
    Ok((result, trace::take()))
}

/// Returns the simulated time since the run started.
pub fn elapsed() -> Duration {
    ELAPSED.get()
}

fn read_clock() {
    let start = START.with(|start| start.get().copied());
    ELAPSED.set(start.map_or(Duration::ZERO, |start| base::env::timer() - start));
}

/// Returns the process whose code is running.
///
/// # Panics
/// Outside [`simulate`].
pub fn current() -> Rc<Process> {
    CURRENT.with_borrow(Clone::clone).unwrap_or_else(|| panic!("this thread runs no simulation"))
}

/// Returns the run's temporary directory, which holds the files of all machines.
pub fn directory() -> PathBuf {
    DIRECTORY.with(|cell| cell.get().cloned()).unwrap_or_else(|| panic!("this thread runs no simulation"))
}

/// Makes a choice that follows from the run's seed.
pub fn choose<T>(choice: impl FnOnce(&Random) -> T) -> T {
    CHOICES.with(choice)
}

/// Closes the sockets of a process that has ended.
fn close_sockets(process: u32) {
    network::close_sockets(process);
}
