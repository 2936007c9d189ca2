//! Simulated processes: groups of tasks that are paused and killed together.

use super::{CURRENT, Machine, elapsed, trace};
use base::simulation::ProcessClocks;
use futures_util::{FutureExt as _, future::LocalBoxFuture};
use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    panic::AssertUnwindSafe,
    pin::{Pin, pin},
    rc::Rc,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};
use tokio::{sync::watch, task::AbortHandle};

/// The number of steps that a process may take without time passing. A process that takes more is in a busy loop, which would
/// stop the simulated clock for ever.
const MAX_STEPS_PER_INSTANT: u32 = 200_000;

thread_local! {
    static ALL: RefCell<Vec<Rc<Process>>> = const { RefCell::new(Vec::new()) };
}

/// One run of a program on a machine.
pub struct Process {
    pub(super) id: u32,
    pub name: String,
    pub machine: Rc<Machine>,
    pub(super) clocks: Arc<ProcessClocks>,
    alive: Cell<bool>,
    ended: watch::Sender<bool>,
    /// While the process is paused: the tasks that wait to continue.
    paused: RefCell<Option<Vec<Waker>>>,
    tasks: RefCell<Vec<AbortHandle>>,
    /// The time of the last step, and the number of steps at that time.
    steps: Cell<(Duration, u32)>,
}

impl Process {
    /// Creates a process without tasks.
    pub fn new(name: &str, machine: &Rc<Machine>) -> Rc<Self> {
        let process = Rc::new(Self {
            id: ALL.with_borrow(Vec::len) as u32,
            name: name.to_owned(),
            machine: Rc::clone(machine),
            clocks: Arc::default(),
            alive: Cell::new(true),
            ended: watch::Sender::new(false),
            paused: RefCell::default(),
            tasks: RefCell::default(),
            steps: Cell::default(),
        });
        ALL.with_borrow_mut(|all| all.push(Rc::clone(&process)));
        process
    }

    /// Starts a task. A panic of the task fails the run.
    pub fn spawn(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    pub(super) fn spawn_boxed(self: &Rc<Self>, task: LocalBoxFuture<'static, ()>) {
        if !self.is_alive() {
            return;
        }
        let task = AssertUnwindSafe(task).catch_unwind().map(|ended| ended.unwrap_or_else(|_| trace::fail("a task panicked")));
        let handle = tokio::task::spawn_local(Task { process: Rc::clone(self), future: Some(Box::pin(task)) });
        let mut tasks = self.tasks.borrow_mut();
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(handle.abort_handle());
    }

    /// Runs a future as this process, and ends the process afterwards.
    pub async fn run<T>(self: Rc<Self>, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        let result = poll_fn(|cx| self.enter(|| future.as_mut().poll(cx))).await;
        self.kill();
        result
    }

    pub fn is_alive(&self) -> bool {
        self.alive.get()
    }

    /// Ends the process at once, as SIGKILL does, and closes its sockets.
    pub fn kill(&self) {
        if self.alive.replace(false) {
            self.tasks.take().iter().for_each(AbortHandle::abort);
            super::close_sockets(self.id);
            self.ended.send_replace(true);
        }
    }

    /// Waits until the process has ended.
    pub async fn ended(&self) {
        self.ended.subscribe().wait_for(|ended| *ended).await.ok();
    }

    /// Stops all tasks, as SIGSTOP does. The machine still accepts connections and data for the process.
    pub fn pause(&self) {
        self.paused.borrow_mut().get_or_insert_default();
    }

    pub fn resume(&self) {
        self.paused.take().into_iter().flatten().for_each(Waker::wake);
    }

    /// Runs one step of a task as this process, and adds the step to the trace's digest.
    pub(super) fn step<T>(self: &Rc<Self>, work: impl FnOnce() -> T) -> T {
        super::read_clock();
        let (now, (last, count)) = (elapsed(), self.steps.get());
        self.steps.set((now, if now == last { count + 1 } else { 0 }));
        trace::count_step(self.id, now);
        self.enter(|| {
            if count == MAX_STEPS_PER_INSTANT {
                trace::fail("the process is in a busy loop");
                self.kill();
            }
            work()
        })
    }

    /// Runs code with this process's clocks and network address.
    pub fn enter<T>(self: &Rc<Self>, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(Some(Rc::clone(self)));
        let result = work();
        CURRENT.set(outer);
        result
    }
}

/// A future that runs only while its process does.
struct Task {
    process: Rc<Process>,
    /// It is `None` only while the task is being dropped.
    future: Option<LocalBoxFuture<'static, ()>>,
}

impl Future for Task {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { process, future } = self.get_mut();
        let Some(future) = future.as_mut().filter(|_| process.is_alive()) else { return Poll::Ready(()) };
        if let Some(waiting) = process.paused.borrow_mut().as_mut() {
            waiting.push(cx.waker().clone());
            return Poll::Pending;
        }
        process.step(|| future.as_mut().poll(cx))
    }
}

impl Drop for Task {
    /// Runs the future's destructors as its process, so that those of a dead process cannot start tasks or write.
    fn drop(&mut self) {
        let future = self.future.take();
        self.process.enter(|| drop(future));
    }
}

/// Kills every process when a run ends.
pub(super) struct KillAllOnDrop;

impl Drop for KillAllOnDrop {
    fn drop(&mut self) {
        ALL.take().iter().for_each(|process| process.kill());
    }
}
