//! The shim's event loop. It copies container output to logs and consoles, and stops containers on request. [`requests`] handles
//! client requests, [`exits`] container exits, and [`restarts`] the containers that restart by themselves.

mod exits;
mod requests;
mod restarts;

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
use model::{Name, spec::ContainerKind, stream::FrameKind};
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

/// The size of one read from a container's output.
const READ_BYTES: usize = 32 << 10;
/// How long output is still read after all containers have exited. A process outside them may be holding their pipes open.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a system container's readiness notification. After that it counts as running anyway.
const BOOT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size in bytes of a readiness notification, and the line in it that reports readiness (sd_notify(3)).
const READY_BYTES: usize = 4096;
const READY: &[u8] = b"READY=1";
/// The interval at which the stop request is repeated to a system container whose init lacks it.
const STOP_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum poll timeout in milliseconds while a partial line waits to be logged. The limit is needed because the line's due time
/// is on the wall clock, which can jump.
const MAX_FLUSH_DELAY_MS: u64 = 1000;
/// The interval at which SIGKILL is repeated.
const KILL_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// One stream of a container's output.
struct Output {
    container: usize,
    fd: OwnedFd,
    lines: LineSplitter,
    kind: FrameKind,
    /// Whether the foreground client can no longer display this stream. The shim then closes the stream, so that the program's
    /// next write fails.
    abandoned: bool,
}

/// A descriptor that the event loop polls. The numbers are indices into its lists of containers, outputs and clients.
#[derive(Clone, Copy)]
enum Source {
    Signals,
    Listener,
    Ready(usize),
    Lxcfs(usize),
    Output(usize),
    Input(usize),
    Client(usize),
}

/// The state of a shim while its pod is running.
pub struct EventLoop<'a> {
    task: &'a ShimTask,
    pod: Pod,
    listener: UnixListener,
    signals: SignalFd,
    outputs: Vec<Output>,
    clients: Vec<Client>,
    /// The time at which the stop request is repeated to system containers.
    stop_retry_at: Option<Instant>,
    /// The time at which the remaining containers are killed.
    kill_at: Option<Instant>,
    /// The time at which reading output stops. It is set once the last container has exited.
    drain_until: Option<Instant>,
    /// The name and exit code of the container whose exit caused the pod to stop.
    first_exit: Option<(Name, i32)>,
    /// The error of a container that waited for its dependencies and then failed to start.
    start_failure: Option<StartFailure>,
    stopping: bool,
    /// Whether a system container was killed at the end of the grace period.
    killed: bool,
    /// Whether the shim received SIGTERM while a container ran. The run then ends without an exit record.
    interrupted: bool,
    /// The deadline for system containers to finish booting.
    booting: Option<Instant>,
    /// The timer that kills the pod when the lease of one of its volumes expires.
    pub fence: Option<Fence>,
    /// The listening sockets that are mounted in the pod. The agent accepts their connections.
    pub mounted_sockets: Vec<UnixListener>,
}

impl<'a> EventLoop<'a> {
    /// Creates the event loop for a pod that has just been started.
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
            interrupted: false,
            booting: None,
            fence: None,
            mounted_sockets: Vec::new(),
        };
        new.register_outputs();
        new
    }

    /// Adds the output streams of newly started containers to the event loop.
    fn register_outputs(&mut self) {
        for (index, container) in self.pod.containers.iter_mut().enumerate() {
            for (fd, stderr) in container.outputs.drain(..) {
                sys::set_nonblocking(&fd);
                let kind = if stderr { FrameKind::Stderr } else { FrameKind::Stdout };
                self.outputs.push(Output { container: index, fd, lines: LineSplitter::new(stderr), kind, abandoned: false });
            }
        }
    }

    /// Runs the event loop until all system containers have booted or exited, or until [`BOOT_TIMEOUT`]. Returns the pod's state.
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

    /// Runs the event loop until the last container has exited, then writes the exit record.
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
        // Containers that wait for dependencies or for their restart may still start.
        let waiting = !self.stopping && self.pod.containers.len() < self.task.pod.containers.len();
        if waiting || self.pod.containers.iter().any(|c| c.exit_code.is_none() || c.awaits_restart) {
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

    /// Returns the time until which a container's output is not read. Reading pauses until the foreground client attaches, and
    /// while that client's socket is full.
    fn output_paused_until(&self, container: usize, now: Instant) -> Option<Instant> {
        let of = &self.pod.containers[container];
        let to_come = of.attach_deadline.filter(|until| now < *until);
        // Do not pause the output after the program has exited. Little is left in its pipes, and a slow client must not delay the
        // exit report.
        let clients = self.clients.iter().filter(|client| of.exit_code.is_none() && client.watches(container));
        to_come.or_else(|| clients.filter_map(|client| client.pauses_output_until(now)).max())
    }

    /// Polls and returns the descriptors that are ready. Only descriptors that will be handled are polled, because an unhandled
    /// hang-up would make `poll` return at once every time.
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

    /// Returns the descriptors to poll with their events, and the timeout.
    fn poll_set(&self) -> (Vec<(Source, BorrowedFd<'_>, PollFlags)>, PollTimeout) {
        let (now, reads, writes) = (base::env::instant(), PollFlags::POLLIN, PollFlags::POLLOUT);
        let mut all = vec![(Source::Signals, self.signals.as_fd(), reads), (Source::Listener, self.listener.as_fd(), reads)];
        let unfinished = self.outputs.iter().filter_map(|output| output.lines.due()).min();
        let unfinished =
            unfinished.map(|due| now + Duration::from_millis(due.0.saturating_sub(super::now().0).min(MAX_FLUSH_DELAY_MS)));
        let lease = self.fence.as_ref().map(|_| now + fencing::POLL_INTERVAL);
        let timers = [self.stop_retry_at, lease, self.kill_at, self.drain_until, self.booting, unfinished];
        let mut next = timers.into_iter().chain(self.pod.containers.iter().map(|c| c.kill_at)).flatten().min();
        let booting = self.pod.containers.iter().enumerate().filter_map(|(index, c)| Some((index, c.ready.as_ref()?)));
        all.extend(booting.map(|(index, fd)| (Source::Ready(index), fd.as_fd(), reads)));
        let covered = self.pod.containers.iter().enumerate().filter_map(|(index, c)| Some((index, c.lxcfs.as_ref()?)));
        all.extend(covered.map(|(index, fd)| (Source::Lxcfs(index), fd.as_fd(), reads)));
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

    /// Handles the ready descriptors from last to first, so that removing a client or output does not shift an index that is
    /// still to be handled.
    fn dispatch(&mut self, ready: &[Source], buffer: &mut [u8]) {
        for source in ready.iter().rev() {
            match *source {
                Source::Signals => self.read_signals(),
                Source::Listener => self.accept(),
                Source::Ready(container) => self.read_notification(container),
                Source::Lxcfs(container) => self.pod.containers[container].on_exit_of_lxcfs(),
                Source::Input(container) => self.pod.containers[container].input.flush(),
                Source::Client(index) if !self.serve(index) => drop(self.clients.swap_remove(index)),
                Source::Output(index) if !self.relay(index, buffer) => drop(self.outputs.swap_remove(index)),
                Source::Client(_) | Source::Output(_) => {}
            }
        }
    }

    /// Writes to the log the partial lines that have been pending for too long.
    fn flush_partial_lines(&mut self) {
        let at = now();
        for output in self.outputs.iter_mut().filter(|output| output.lines.due().is_some_and(|due| due <= at)) {
            let mut encoded = Vec::new();
            output.lines.write_unfinished(at, &mut encoded);
            self.pod.containers[output.container].log.write(&encoded);
        }
    }

    /// Reads a notification from a system container's init, and notes whether the boot has finished.
    fn read_notification(&mut self, container: usize) {
        let mut message = [0; READY_BYTES];
        let ready = &mut self.pod.containers[container].ready;
        let Some(length) = ready.as_ref().map(|socket| sys::read_some(socket, &mut message)) else { return };
        let up = length.is_ok_and(|length| message[..length].split(|byte| *byte == b'\n').any(|line| line == READY));
        if up {
            *ready = None;
        }
    }

    /// Copies output to the log and to consoles. Returns false at the end of the stream.
    fn relay(&mut self, index: usize, buffer: &mut [u8]) -> bool {
        let output = &mut self.outputs[index];
        let (container, kind, mut encoded, at) = (output.container, output.kind, Vec::new(), now());
        let (alive, bytes) = match sys::read_some(&output.fd, buffer) {
            Ok(0) => (false, &buffer[..0]),
            Ok(length) => (true, &buffer[..length]),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return true,
            // Reading a pty master fails with EIO once the last slave descriptor is closed.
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

    /// Sends a signal to the main process of one container, or of all running containers.
    fn signal(&mut self, only: Option<&Name>, signal: i32) {
        let is_target = |c: &&mut Container| c.exit_code.is_none() && only.is_none_or(|only| *only == c.name);
        for container in self.pod.containers.iter_mut().filter(is_target) {
            container.send_signal(signal);
        }
    }

    /// Sends each running container its stop request. With `retry`, only system containers whose init lacks it get it. Sidecars get
    /// it once the other containers have exited.
    fn request_stop(&mut self, retry: bool) {
        let is_last = self.pod.has_only_sidecars_left();
        for container in self.pod.containers.iter_mut().filter(|c| c.exit_code.is_none() && (is_last || !c.sidecar)) {
            match container.kind {
                ContainerKind::System => container.request_shutdown(),
                ContainerKind::App if retry => {}
                ContainerKind::App => {
                    // SAFETY: the call takes only integers, and the process is our child.
                    unsafe { libc::kill(container.main, container.stop_signal) };
                }
            }
        }
        self.stop_retry_at = self.has_running_system().then(|| base::env::instant() + STOP_RETRY_INTERVAL);
    }

    fn has_running_system(&self) -> bool {
        self.pod.containers.iter().any(|c| c.kind == ContainerKind::System && c.exit_code.is_none())
    }

    /// Asks all containers to stop and sets the kill deadline. If there is already a deadline, the earlier one applies. The shim
    /// no longer waits for foreground clients to attach.
    fn stop(&mut self, grace: Duration) {
        self.pod.containers.iter_mut().for_each(|one| (one.attach_deadline, one.awaits_restart) = (None, false));
        let at = base::env::instant() + grace;
        self.kill_at = Some(self.kill_at.map_or(at, |before| before.min(at)));
        self.stopping = true;
        // Without a grace period, a program must not begin a shutdown that it cannot finish.
        if !grace.is_zero() {
            self.request_stop(false);
        }
        self.thaw();
    }

    /// Thaws the pod, because a frozen process receives no signals, not even SIGKILL.
    fn thaw(&self) {
        let path = self.cgroup();
        if let Ok(layout) = CgroupLayout::cached()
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
        self.kill_overdue();
        if self.stop_retry_at.is_some_and(|at| base::env::instant() >= at) {
            self.request_stop(true);
        }
        if self.kill_at.is_some_and(|at| base::env::instant() >= at) {
            self.signal(None, libc::SIGKILL);
            self.kill_lxc_monitors();
            self.killed |= self.has_running_system();
            self.thaw();
            self.kill_at = Some(base::env::instant() + KILL_RETRY_INTERVAL);
        }
    }

    /// Kills `lxc-start` itself for system containers that have no init process to kill, as during a reboot. A container that has
    /// survived an earlier SIGKILL loses its FUSE servers.
    fn kill_lxc_monitors(&self) {
        let running = self.pod.containers.iter().filter(|c| c.exit_code.is_none());
        for container in running.filter(|c| c.kind == ContainerKind::System) {
            if container.main().is_none() {
                // SAFETY: the call takes only integers. The process is our child and has not been reaped.
                unsafe { libc::kill(container.child, libc::SIGKILL) };
            } else if self.killed {
                lxc::fuse_server::kill_all(container.child);
            }
        }
    }
}
