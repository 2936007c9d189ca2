//! Handles the shim's clients: control requests, console input, and the final exit frame.

use super::{EventLoop, Output};
use crate::shim::{
    client::{Client, Message, ProtocolError},
    control::{ConsoleInfo, Request, Response},
};
use model::{Name, stream::FrameKind};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::{
    os::fd::{AsFd as _, AsRawFd},
    time::Duration,
};

/// Maximum number of simultaneous connections, from agents and consoles together.
const CLIENTS_MAX: usize = 32;
/// Maximum number of consoles. It is below [`CLIENTS_MAX`] so that the agent can always connect.
const CONSOLES_MAX: usize = 16;

impl EventLoop<'_> {
    pub(super) fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            if self.clients.len() < CLIENTS_MAX {
                self.clients.extend(Client::new(stream));
            }
        }
    }

    /// Whether to read from a client. A console is not read while the program has not consumed its earlier input.
    pub(super) fn should_read(&self, client: &Client) -> bool {
        let full = |container: &usize| self.pod.containers[*container].input.pending_fd().is_some();
        client.console.as_ref().map(|console| console.container).as_ref().is_none_or(|container| !full(container))
    }

    /// Flushes a client's pending output, then reads and handles its messages. Returns false if the client should be
    /// disconnected.
    pub(super) fn serve(&mut self, index: usize) -> bool {
        if !self.clients[index].flush(base::env::instant()) {
            return false;
        }
        if !self.should_read(&self.clients[index]) {
            return true;
        }
        if !self.clients[index].receive() {
            return false;
        }
        loop {
            match self.clients[index].next_message() {
                Ok(Some(message)) => {
                    if !self.handle_message(index, message) {
                        return false;
                    }
                }
                Ok(None) => return true,
                Err(ProtocolError) => return false,
            }
        }
    }

    fn handle_message(&mut self, index: usize, message: Message) -> bool {
        let container = self.clients[index].console.as_ref().map(|console| console.container);
        let container = container.map(|container| &mut self.pod.containers[container]);
        match (message, container) {
            (Message::Request(request), _) => return self.respond(index, &request),
            (Message::Input(bytes), Some(container)) => container.input.send(&bytes),
            (Message::End, Some(container)) => container.input.end(),
            (Message::Resize(columns, rows), Some(container)) => container.input.resize(columns, rows),
            (Message::Signal(libc::SIGPIPE), Some(container)) if !container.terminal => {
                container.send_signal(libc::SIGPIPE);
                self.abandon_stdout(index);
            }
            (Message::Signal(signal), Some(container)) => container.send_signal(signal),
            _ => {}
        }
        true
    }

    /// Marks standard output as abandoned, because the foreground client can no longer display it. A program that survives the
    /// SIGPIPE then gets write errors, as in a shell pipeline.
    fn abandon_stdout(&mut self, client: usize) {
        let client = &self.clients[client];
        let theirs = |output: &&mut Output| client.watches(output.container) && output.kind == FrameKind::Stdout;
        self.outputs.iter_mut().filter(theirs).for_each(|output| output.abandoned = true);
    }

    fn respond(&mut self, index: usize, request: &Request) -> bool {
        let response = self.handle_request(index, request).unwrap_or_else(Response::Refused);
        self.clients[index].send_response(&response)
            && (!matches!(response, Response::Opened(_)) || self.send_partial_lines(index))
    }

    fn handle_request(&mut self, client: usize, request: &Request) -> Result<Response, String> {
        match request {
            Request::Status => return Ok(Response::Running(self.pod.running(self.task))),
            Request::Signal(signal) => self.signal(None, *signal),
            Request::SignalOne(container, signal) => self.signal(Some(container), *signal),
            Request::Healthy(container) => {
                self.pod.containers.iter_mut().filter(|one| one.name == *container).for_each(|one| one.healthy = true);
                return Ok(Response::Running(self.pod.running(self.task)));
            }
            Request::Stop(millis) => self.stop(Duration::from_millis(*millis)),
            Request::StopOne(container, millis) => self.stop_one(self.find(Some(container))?, Duration::from_millis(*millis)),
            Request::Restart(container) => self.restart(self.find(Some(container))?)?,
            Request::Listeners => {
                let sockets: Vec<_> = self.mounted_sockets.iter().map(AsRawFd::as_raw_fd).collect();
                crate::sys::fd_passing::send(self.clients[client].as_fd(), b" ", &sockets).map_err(|error| error.to_string())?;
            }
            Request::Console { container, whole } => {
                let container = self.find(container.as_ref())?;
                return self.open_console(client, container, *whole).map(Response::Opened);
            }
        }
        Ok(Response::Done)
    }

    fn find(&self, name: Option<&Name>) -> Result<usize, String> {
        let all = &self.task.pod.containers;
        let wanted = all.iter().find(|container| name.is_none_or(|name| container.name == *name));
        let wanted = wanted.ok_or("the pod has no container of that name")?;
        let begun = self.pod.containers.iter().position(|container| container.name == wanted.name);
        begun.ok_or_else(|| {
            let why =
                self.pod.unmet_dependency(self.task, wanted).map(|after| format!(": {}", after.reason("it"))).unwrap_or_default();
            format!("container {} has not started yet{why}", wanted.name)
        })
    }

    fn open_console(&mut self, client: usize, container: usize, whole: bool) -> Result<ConsoleInfo, String> {
        if self.clients.iter().filter(|client| client.console.is_some()).count() >= CONSOLES_MAX {
            return Err(format!("{CONSOLES_MAX} clients are attached to the container already: detach one first"));
        }
        let target = &mut self.pod.containers[container];
        if whole {
            target.attach_deadline = None;
        }
        let opened = ConsoleInfo { terminal: target.terminal, input: target.input.is_open(), logged: target.log.position() };
        self.clients[client].open(container, whole, base::env::instant());
        Ok(opened)
    }

    /// Sends a newly attached client the current unfinished line, which is usually a prompt. The foreground client reads the log
    /// first, so it gets only the part that is not logged yet.
    fn send_partial_lines(&mut self, index: usize) -> bool {
        let (outputs, client) = (&self.outputs, &mut self.clients[index]);
        let whole = client.console.as_ref().is_some_and(|console| console.foreground);
        let theirs = outputs.iter().filter(|output| client.watches(output.container));
        let begun: Vec<_> = theirs.map(|output| (output.kind, output.lines.unfinished(whole))).collect();
        begun.into_iter().all(|(kind, text)| text.is_empty() || client.send_output(kind, text, base::env::instant()))
    }

    /// Sends each console its container's exit code. All other clients are disconnected first, so that a slow console does not
    /// delay the exit report.
    pub(super) fn close_clients(&mut self, message: Option<&str>) {
        self.clients.retain(|client| client.console.is_some());
        let codes: Vec<i32> = (0..self.pod.containers.len()).map(|index| self.container_exit_code(index)).collect();
        let began = base::env::instant();
        self.clients.retain_mut(|client| {
            let code = client.console.as_ref().and_then(|console| codes.get(console.container)).copied().unwrap_or_default();
            let bytes = [&code.to_be_bytes(), message.unwrap_or_default().as_bytes()].concat();
            client.send_final(FrameKind::Exit, &bytes, began) && client.has_unsent()
        });
        while !self.clients.is_empty() {
            let left = self.clients.iter().map(Client::drain_timeout).max().unwrap_or_default().saturating_sub(began.elapsed());
            let mut all: Vec<PollFd<'_>> = self.clients.iter().map(|c| PollFd::new(c.as_fd(), PollFlags::POLLOUT)).collect();
            match poll(&mut all, PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO)) {
                Ok(1..) | Err(nix::Error::EINTR) if !left.is_zero() => {}
                _ => return,
            }
            self.clients.retain_mut(|client| {
                client.flush(base::env::instant()) && client.has_unsent() && began.elapsed() < client.drain_timeout()
            });
        }
    }

    /// Returns the exit code to report for one container.
    fn container_exit_code(&self, index: usize) -> i32 {
        let first = self.task.pod.containers.first().map(|first| &first.name);
        let own = self.pod.containers.get(index).filter(|one| Some(&one.name) != first).and_then(|one| one.exit_code);
        own.unwrap_or_else(|| self.exit_code())
    }
}
