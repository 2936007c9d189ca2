//! The shim's loop: output to logs and consoles, ends to the record. What clients say is [`talk`]; what follows when a program ends is [`ends`].

mod exits;
mod requests;

use super::{
    client::Client,
    log::LineSplitter,
    now,
    start::{Container, Pod},
};
use crate::{
    Error, Result,
    cgroup::CgroupLayout,
    error::StartFailure,
    fencing::{self, Fence},
    lxc,
    record::{Running, ShimTask},
    sys,
};
use api::{Name, spec::ContainerKind, stream::FrameKind};
use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::signalfd::SignalFd,
};
use std::{
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::net::UnixListener,
    },
    time::{Duration, Instant},
};

/// Bytes read from a container in one go.
const READ_BYTES: usize = 32 << 10;
/// Output of containers that have ended is read for so long: a program outside may hold their pipes.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// A system that says when it is up is waited for so long: from then on it counts as running all the same.
const BOOT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest message about that, and the line in it that says so (sd_notify(3)).
const READY_BYTES: usize = 4096;
const READY: &[u8] = b"READY=1";
/// Pause before a system that did not hear it is asked to stop again.
const STOP_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Longest pause, in milliseconds, while a line is not finished: clocks are set.
const MAX_FLUSH_DELAY_MS: u64 = 1000;
/// Pause before killing is tried again.
const KILL_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// One stream of a container's output.
struct Output {
    container: usize,
    fd: OwnedFd,
    lines: LineSplitter,
    kind: FrameKind,
    /// Who it was for has gone: its program is to notice, by a write that fails.
    abandoned: bool,
}

/// Who has something, or room for something. By index in the shim's lists.
#[derive(Clone, Copy)]
enum Source {
    Signals,
    Listener,
    Ready(usize),
    Output(usize),
    Input(usize),
    Client(usize),
}

/// All a shim holds while its pod runs.
pub struct EventLoop<'a> {
    task: &'a ShimTask,
    pod: Pod,
    listener: UnixListener,
    signals: SignalFd,
    outputs: Vec<Output>,
    clients: Vec<Client>,
    /// When those that did not hear are asked to stop again.
    stop_retry_at: Option<Instant>,
    /// When what is left is killed.
    kill_at: Option<Instant>,
    /// When the last container had ended and output is no longer waited for.
    drain_until: Option<Instant>,
    /// Name and exit code of the container that ended first by itself, in a pod of several.
    first_exit: Option<(Name, i32)>,
    /// Why one that comes after others could not be started.
    start_failure: Option<StartFailure>,
    stopping: bool,
    killed: bool,
    /// Until when systems that boot are waited for.
    booting: Option<Instant>,
    /// The timer of the leases of its volumes.
    pub fence: Option<Fence>,
}

impl<'a> EventLoop<'a> {
    /// Takes over a pod that has just been started.
    pub fn new(task: &'a ShimTask, pod: Pod, listener: UnixListener, signals: SignalFd) -> Self {
        let mut new = Self {
            task,
            pod,
            listener,
            signals,
            outputs: Vec::new(),
            clients: Vec::new(),
            stop_retry_at: None,
            kill_at: None,
            drain_until: None,
            first_exit: None,
            start_failure: None,
            stopping: false,
            killed: false,
            booting: None,
            fence: None,
        };
        new.register_outputs();
        new
    }

    /// Takes the output of those that have just begun.
    fn register_outputs(&mut self) {
        for (index, container) in self.pod.containers.iter_mut().enumerate() {
            for (fd, stderr) in container.outputs.drain(..) {
                sys::set_nonblocking(&fd);
                let kind = if stderr { FrameKind::Stderr } else { FrameKind::Stdout };
                self.outputs.push(Output { container: index, fd, lines: LineSplitter::new(stderr), kind, abandoned: false });
            }
        }
    }

    /// Attends to the pod until its systems are up, its containers have ended, or too much time has passed. Gives what runs then.
    pub fn run_until_ready(&mut self) -> Result<Running> {
        let mut buffer = vec![0; READ_BYTES];
        let until = base::env::instant() + BOOT_TIMEOUT;
        self.booting = Some(until);
        while self.pod.containers.iter().any(|c| c.ready.is_some() && c.exit_code.is_none()) && base::env::instant() < until {
            self.reap();
            self.stop_if_due();
            self.flush_partial_lines();
            let ready = self.wait()?;
            self.dispatch(&ready, &mut buffer);
        }
        self.booting = None;
        self.pod.containers.iter_mut().for_each(|container| container.ready = None);
        Ok(self.pod.running(self.task))
    }

    /// Attends to the pod until its last container has ended, then writes the record.
    pub fn run_until_exit(mut self) -> Result<()> {
        let mut buffer = vec![0; READ_BYTES];
        loop {
            self.reap();
            if self.is_over() {
                return self.finish();
            }
            self.stop_if_due();
            self.outputs.retain(|output| !output.abandoned);
            self.flush_partial_lines();
            let ready = self.wait()?;
            self.dispatch(&ready, &mut buffer);
        }
    }

    fn is_over(&mut self) -> bool {
        // Who waits may yet begin.
        let waiting = !self.stopping && self.pod.containers.len() < self.task.pod.containers.len();
        if waiting || self.pod.containers.iter().any(|c| c.exit_code.is_none()) {
            return false;
        }
        let now = base::env::instant();
        if self.outputs.iter().any(|output| self.output_paused_until(output.container, now).is_some()) {
            self.drain_until = None;
            return false;
        }
        let silent_at = *self.drain_until.get_or_insert(now + OUTPUT_DRAIN_TIMEOUT);
        self.outputs.is_empty() || now >= silent_at
    }

    /// Until when a container's output is not read: for who is awaited, until they are here, and as long as they have no room.
    fn output_paused_until(&self, container: usize, now: Instant) -> Option<Instant> {
        let of = &self.pod.containers[container];
        let to_come = of.attach_deadline.filter(|until| now < *until);
        // What a program that has ended has left in its pipes is little, and nobody's news are to wait for a slow reader.
        let clients = self.clients.iter().filter(|client| of.exit_code.is_none() && client.watches(container));
        to_come.or_else(|| clients.filter_map(|client| client.pauses_output_until(now)).max())
    }

    /// Who has something to read or room for what waits. The others are not asked: a hang-up that is not heeded would be told at once,
    /// again and again.
    fn wait(&self) -> Result<Vec<Source>> {
        let (asked, timeout) = self.poll_set();
        let mut all: Vec<PollFd<'_>> = asked.iter().map(|(_, fd, flags)| PollFd::new(*fd, *flags)).collect();
        match poll(&mut all, timeout) {
            Ok(_) | Err(nix::Error::EINTR) => {}
            Err(error) => return Err(Error::call("poll", error)),
        }
        let ready = all.iter().map(|p| p.any().unwrap_or(true));
        Ok(asked.iter().zip(ready).filter(|(_, ready)| *ready).map(|((source, ..), _)| *source).collect())
    }

    /// Who is asked, for what, and for how long.
    fn poll_set(&self) -> (Vec<(Source, BorrowedFd<'_>, PollFlags)>, PollTimeout) {
        let (now, reads, writes) = (base::env::instant(), PollFlags::POLLIN, PollFlags::POLLOUT);
        let mut all = vec![(Source::Signals, self.signals.as_fd(), reads), (Source::Listener, self.listener.as_fd(), reads)];
        let unfinished = self.outputs.iter().filter_map(|output| output.lines.due()).min();
        let unfinished =
            unfinished.map(|due| now + Duration::from_millis(due.0.saturating_sub(super::now().0).min(MAX_FLUSH_DELAY_MS)));
        let lease = self.fence.as_ref().map(|_| now + fencing::POLL_INTERVAL);
        let mut next =
            [self.stop_retry_at, lease, self.kill_at, self.drain_until, self.booting, unfinished].into_iter().flatten().min();
        let booting = self.pod.containers.iter().enumerate().filter_map(|(index, c)| Some((index, c.ready.as_ref()?)));
        all.extend(booting.map(|(index, fd)| (Source::Ready(index), fd.as_fd(), reads)));
        for (index, output) in self.outputs.iter().enumerate() {
            match self.output_paused_until(output.container, now) {
                None => all.push((Source::Output(index), output.fd.as_fd(), reads)),
                Some(until) => next = Some(next.map_or(until, |next| next.min(until))),
            }
        }
        let inputs = self.pod.containers.iter().enumerate().filter_map(|(index, c)| Some((index, c.input.pending_fd()?)));
        all.extend(inputs.map(|(index, fd)| (Source::Input(index), fd, writes)));
        for (index, client) in self.clients.iter().enumerate() {
            let flags = match (self.should_read(client), client.has_unsent()) {
                (true, true) => reads | writes,
                (true, false) => reads,
                (false, true) => writes,
                (false, false) => continue,
            };
            all.push((Source::Client(index), client.as_fd(), flags));
        }
        let timeout = next.map_or(PollTimeout::NONE, |at| {
            let left = at.saturating_duration_since(now) + Duration::from_millis(1);
            PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
        });
        (all, timeout)
    }

    /// From the last to the first, so that what is removed changes no index that is still to come.
    fn dispatch(&mut self, ready: &[Source], buffer: &mut [u8]) {
        for source in ready.iter().rev() {
            match *source {
                Source::Signals => while let Ok(Some(_)) = self.signals.read_signal() {},
                Source::Listener => self.accept(),
                Source::Ready(container) => self.read_notification(container),
                Source::Input(container) => self.pod.containers[container].input.flush(),
                Source::Client(index) if !self.serve(index) => drop(self.clients.swap_remove(index)),
                Source::Output(index) if !self.relay(index, buffer) => drop(self.outputs.swap_remove(index)),
                Source::Client(_) | Source::Output(_) => {}
            }
        }
    }

    /// Writes what there is of lines that are not finished for a while.
    fn flush_partial_lines(&mut self) {
        let at = now();
        for output in self.outputs.iter_mut().filter(|output| output.lines.due().is_some_and(|due| due <= at)) {
            let mut encoded = Vec::new();
            output.lines.write_unfinished(at, &mut encoded);
            self.pod.containers[output.container].log.write(&encoded);
        }
    }

    /// What a system says of its boot.
    fn read_notification(&mut self, container: usize) {
        let mut message = [0; READY_BYTES];
        let ready = &mut self.pod.containers[container].ready;
        let Some(length) = ready.as_ref().map(|socket| sys::read_some(socket, &mut message)) else { return };
        let up = length.is_ok_and(|length| message[..length].split(|byte| *byte == b'\n').any(|line| line == READY));
        if up {
            *ready = None;
        }
    }

    /// Moves output to the log and to consoles. False: the stream has ended.
    fn relay(&mut self, index: usize, buffer: &mut [u8]) -> bool {
        let output = &mut self.outputs[index];
        let (container, kind, mut encoded, at) = (output.container, output.kind, Vec::new(), now());
        let (alive, bytes) = match sys::read_some(&output.fd, buffer) {
            Ok(0) => (false, &buffer[..0]),
            Ok(length) => (true, &buffer[..length]),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return true,
            // A terminal whose last user is gone reads EIO.
            Err(_) => (false, &buffer[..0]),
        };
        output.lines.feed(bytes, at, &mut encoded);
        if !alive {
            output.lines.finish(at, &mut encoded);
        }
        let from = &mut self.pod.containers[container];
        from.log.write(&encoded);
        if !alive && from.terminal {
            from.input.close();
        }
        if !bytes.is_empty() {
            let now = base::env::instant();
            self.clients.retain_mut(|client| !client.watches(container) || client.send_output(kind, bytes, now));
        }
        alive
    }

    /// Signals the main process of a container, or of each that runs.
    fn signal(&mut self, only: Option<&Name>, signal: i32) {
        let is_target = |c: &&mut Container| c.exit_code.is_none() && only.is_none_or(|only| *only == c.name);
        for container in self.pod.containers.iter_mut().filter(is_target) {
            container.send_signal(signal);
        }
    }

    /// Asks each container to stop in its own way; later those again that did not hear it.
    fn request_stop(&mut self, retry: bool) {
        for container in self.pod.containers.iter_mut().filter(|c| c.exit_code.is_none() && (c.stop_undelivered || !retry)) {
            let Some(main) = container.main() else { continue };
            match container.kind {
                ContainerKind::System => container.stop_undelivered = !lxc::init::request_stop(container.stop_signal, main),
                ContainerKind::App => {
                    // SAFETY: plain numbers; the process is our child.
                    unsafe { libc::kill(main, container.stop_signal) };
                }
            }
        }
        self.stop_retry_at = self
            .pod
            .containers
            .iter()
            .any(|c| c.stop_undelivered && c.exit_code.is_none())
            .then(|| base::env::instant() + STOP_RETRY_INTERVAL);
    }

    /// Asks all to stop, and remembers when to kill. The shorter of two graces counts. Nobody is awaited any more.
    fn stop(&mut self, grace: Duration) {
        self.pod.containers.iter_mut().for_each(|container| container.attach_deadline = None);
        let at = base::env::instant() + grace;
        self.kill_at = Some(self.kill_at.map_or(at, |before| before.min(at)));
        self.stopping = true;
        self.request_stop(false);
        self.thaw();
    }

    /// A process held still hears nothing, not even its death.
    fn thaw(&self) {
        let path = self.cgroup();
        if let Ok(layout) = CgroupLayout::detect()
            && layout.is_frozen(&path)
        {
            let _ = layout.freeze(&path, false);
        }
    }

    fn cgroup(&self) -> String {
        format!("{}/{}", self.task.cgroup_parent, self.task.pod.id)
    }

    fn stop_if_due(&mut self) {
        if let Some(fence) = &mut self.fence {
            fence.refresh(self.task);
        }
        if self.stop_retry_at.is_some_and(|at| base::env::instant() >= at) {
            self.request_stop(true);
        }
        if self.kill_at.is_some_and(|at| base::env::instant() >= at) {
            self.signal(None, libc::SIGKILL);
            self.kill_lxc_monitors();
            self.killed = true;
            self.thaw();
            self.kill_at = Some(base::env::instant() + KILL_RETRY_INTERVAL);
        }
    }

    /// A system without a first process, as one that is just rebooting, cannot be killed by it.
    fn kill_lxc_monitors(&self) {
        let running = self.pod.containers.iter().filter(|c| c.exit_code.is_none());
        for container in running.filter(|c| c.kind == ContainerKind::System && c.main().is_none()) {
            // SAFETY: plain numbers; it is our child and not reaped yet.
            unsafe { libc::kill(container.child, libc::SIGKILL) };
        }
    }
}
