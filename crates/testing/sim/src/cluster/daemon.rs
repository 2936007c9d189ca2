//! A supervised program on a simulated server. It is started again when it ends, as `roost daemon` does with the real ones.

use crate::os::{self, Machine, Process};
use base::supervise::Scope;
use futures_util::future::BoxFuture;
use std::{cell::RefCell, rc::Rc, time::Duration};

/// The time between the end of a process and the start of the next.
const RESTART_DELAY: Duration = Duration::from_millis(300);

/// Creates the main task of a new process. It is called as that process.
pub type Main = Box<dyn Fn(Scope) -> BoxFuture<'static, Result<(), String>>>;

/// The manager or an agent.
pub struct Daemon {
    name: String,
    machine: Rc<Machine>,
    main: Main,
    /// The process that restarts the program.
    supervisor: RefCell<Option<Rc<Process>>>,
    process: RefCell<Option<Rc<Process>>>,
}

impl Daemon {
    pub(super) fn new(name: String, machine: &Rc<Machine>, main: Main) -> Rc<Self> {
        Rc::new(Self { name, machine: Rc::clone(machine), main, supervisor: RefCell::default(), process: RefCell::default() })
    }

    /// Starts the program, unless it has been started already or its server is switched off.
    pub fn start(self: &Rc<Self>) {
        if self.supervisor.borrow().is_some() || !os::network::is_powered(self.machine.address) {
            return;
        }
        let (supervisor, daemon) = (Process::new(&self.name, &self.machine), Rc::clone(self));
        supervisor.spawn(async move {
            loop {
                daemon.launch().ended().await;
                tokio::time::sleep(RESTART_DELAY).await;
            }
        });
        self.supervisor.replace(Some(supervisor));
    }

    /// Kills the program, and keeps it down until [`Daemon::start`].
    pub fn stop(&self) {
        self.supervisor.take().into_iter().for_each(|supervisor| supervisor.kill());
        self.crash();
    }

    /// Kills the program. It starts again a moment later.
    pub fn crash(&self) {
        self.with_process("is killed", Process::kill);
    }

    /// Freezes the program until [`Daemon::resume`].
    pub fn pause(&self) {
        self.with_process("is paused", Process::pause);
    }

    pub fn resume(&self) {
        self.with_process("continues", Process::resume);
    }

    fn with_process(&self, what: &str, action: impl FnOnce(&Process)) {
        if let Some(process) = self.process.borrow().clone().filter(|process| process.is_alive()) {
            os::note(format_args!("{} {what}", self.name));
            action(&process);
        }
    }

    fn launch(&self) -> Rc<Process> {
        os::note("starts");
        let (process, scope) = (Process::new(&self.name, &self.machine), Scope::new());
        process.enter(|| scope.component("main", (self.main)(scope.clone())));
        process.spawn(async move {
            match scope.join().await {
                Err(why) if why.contains("panicked") => os::fail(why),
                Err(why) => os::note(format_args!("exits: {why}")),
                Ok(()) => os::note("exits"),
            }
            os::current().kill();
        });
        self.process.replace(Some(Rc::clone(&process)));
        process
    }
}
