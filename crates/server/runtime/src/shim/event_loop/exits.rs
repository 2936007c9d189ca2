//! Handles container exits: starts or stops the pod's other containers, and writes the exit record after the last one.

use super::EventLoop;
use crate::{
    Result,
    cgroup::CgroupLayout,
    paths::SOCKET,
    record::{ExitRecord, read_json},
    shim::{
        now,
        start::{Container, KILLED},
        start_order,
    },
};
use driver::runtime::StartState;
use model::{
    Name,
    spec::{ContainerKind, default_grace},
};
use std::{os::fd::AsFd as _, time::Duration};

/// The grace period for the other containers when one container's exit stops the pod.
const OTHERS_GRACE: Duration = Duration::from_secs(10);

impl EventLoop<'_> {
    /// Reads the pending signals. An init system sends SIGTERM to all remaining processes when the machine shuts down.
    pub(super) fn read_signals(&mut self) {
        while let Ok(Some(signal)) = self.signals.read_signal() {
            let is_unfinished = |one: &Container| one.exit_code.is_none() || one.awaits_restart;
            if signal.ssi_signo == libc::SIGTERM as u32 && self.pod.containers.iter().any(is_unfinished) {
                self.interrupt();
            }
        }
    }

    /// Stops the pod so that it has no exit code, as after a power cut. The agent then starts it again whatever its restart
    /// policy, and does not count a task as completed.
    fn interrupt(&mut self) {
        self.interrupted = true;
        // While this file exists, the agent takes a missing exit record for a crash of the shim.
        let _ = std::fs::remove_file(self.task.paths.task_file());
        if !self.stopping {
            let grace = self.task.pod.containers.first().and_then(|first| first.lifecycle.stop_grace);
            self.stop(grace.unwrap_or_else(default_grace).duration());
        }
    }

    /// Reaps exited children and records their exit codes, then starts any containers that were waiting for them.
    pub(super) fn reap(&mut self) {
        loop {
            let mut status = 0;
            // SAFETY: the status lives through the call.
            let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
            if pid <= 0 {
                break;
            }
            // The process may have exited because of the same shutdown that has signalled the shim.
            self.read_signals();
            let Some(container) = self.pod.containers.iter_mut().find(|c| c.child == pid && c.exit_code.is_none()) else {
                continue;
            };
            let code = container.record_exit(status);
            container.console = None;
            let (name, is_sidecar) = (container.name.clone(), container.sidecar);
            if !self.stopping {
                self.handle_exit(name, code);
            } else if !is_sidecar && self.pod.has_only_sidecars_left() {
                self.request_stop(false);
            }
        }
        if !self.stopping {
            self.start_pending();
        }
    }

    /// Handles a container that exited without being asked to. The pod continues if the exit code is 0 and other containers wait
    /// for this one to complete. Any other exit stops the remaining containers.
    fn handle_exit(&mut self, name: Name, code: i32) {
        if self.task.pod.has_independent_containers() {
            return self.handle_independent_exit(name, code);
        }
        if code == 0 && self.task.pod.waits_for_all() {
            return self.handle_completion();
        }
        let all = &self.task.pod.containers;
        let early = |name| start_order::runs_to_completion(all, name);
        let lone = all.iter().filter(|container| !early(&container.name)).count() == 1;
        let last = if early(&name) { code != 0 } else { !lone };
        if last {
            self.stop_because_of(name, code);
        }
    }

    /// Stops the pod because of one container's exit.
    pub(super) fn stop_because_of(&mut self, name: Name, code: i32) {
        self.first_exit = Some((name, code));
        self.stop(OTHERS_GRACE);
    }

    /// Handles a container's final exit in a pod that waits for all its containers. After the last one, it stops the sidecars.
    pub(super) fn handle_completion(&mut self) {
        let is_done = |one: &Container| one.sidecar || one.exit_code.is_some() && !one.awaits_restart;
        if self.pod.containers.len() == self.task.pod.containers.len() && self.pod.containers.iter().all(is_done) {
            let grace = self.task.pod.containers.first().and_then(|first| first.lifecycle.stop_grace);
            self.stop(grace.map_or(OTHERS_GRACE, |grace| grace.duration()));
        } else {
            self.notify_watchers();
        }
    }

    /// Starts the containers whose dependencies are met.
    fn start_pending(&mut self) {
        let before = self.pod.containers.len();
        if let Err(refusal) = self.pod.start_pending(self.task, self.listener.as_fd()) {
            self.start_failure = Some(refusal);
            self.stop(OTHERS_GRACE);
        }
        if self.pod.containers.len() > before {
            self.register_outputs();
            self.notify_watchers();
        }
    }

    /// Disconnects the clients that watch the pod, which prompts them to request the status again.
    pub(super) fn notify_watchers(&mut self) {
        self.clients.retain(|client| client.console.is_some() || !client.answered);
    }

    /// Writes the exit record and then cleans up. This order ensures that the exit code is never lost.
    pub(super) fn finish(mut self) -> Result<()> {
        let at = now();
        for output in &mut self.outputs {
            let mut encoded = Vec::new();
            output.lines.finish(at, &mut encoded);
            self.pod.containers[output.container].log.write(&encoded);
        }
        let layout = CgroupLayout::cached();
        let mut turns = self.pod.running(self.task).turns();
        turns.retain(|_, turn| matches!(turn, StartState::Ended { .. }));
        let oom_kill = layout.as_ref().ok().filter(|_| !self.killed).and_then(|layout| self.oom_kill(layout));
        let record = ExitRecord {
            turns,
            started: Some(self.pod.started),
            ended: at,
            exit_code: self.exit_code(),
            oom_killed: oom_kill.is_some(),
            message: oom_kill.or_else(|| self.message()),
        };
        let written = if self.interrupted { Ok(()) } else { record.write(&self.task.paths.exit_file()) };
        if let Ok(layout) = layout {
            // Kill any processes that a system container left running or that joined the cgroup from outside.
            let _ = layout.kill(&self.cgroup()).and_then(|()| layout.remove_pod(&self.cgroup()));
        }
        let _ = std::fs::remove_file(self.task.paths.run.join(SOCKET));
        self.close_clients(record.message.as_deref());
        written
    }

    /// Returns the pod's exit code, which is that of its first container. If that container never started, the pod gets the code
    /// of the container whose exit prevented the start, but never 0. `lxc-start` does not pass on a system container's exit
    /// status, so its code is 0 unless the shim killed it.
    pub(super) fn exit_code(&self) -> i32 {
        if self.killed {
            return KILLED;
        }
        if let Some(refusal) = &self.start_failure {
            return refusal.code;
        }
        if let Some(code) = self.first_failure().filter(|_| self.task.pod.waits_for_all()) {
            return code;
        }
        match self.first() {
            Some(first) => first.exit_code.unwrap_or(KILLED),
            None => {
                let last = || self.pod.containers.last().and_then(|last| last.exit_code);
                self.first_exit.as_ref().map(|(_, code)| *code).or_else(last).filter(|code| *code != 0).unwrap_or(KILLED)
            }
        }
    }

    /// Returns the code of the failure that stopped the pod, or else that of a failed container other than a sidecar. A pod that
    /// waits for all its containers exits with it. The first container's restart policy is applied to that code, so containers with
    /// another policy do not count.
    fn first_failure(&self) -> Option<i32> {
        let policy = self.task.pod.containers.first().and_then(|first| first.lifecycle.restart);
        let others =
            self.pod.containers.iter().filter(|one| !one.sidecar && one.restart == policy).filter_map(|one| one.exit_code);
        self.first_exit.iter().map(|(_, code)| *code).chain(others).find(|code| *code != 0)
    }

    /// Returns the first container of the pod's spec, if it has started.
    fn first(&self) -> Option<&Container> {
        self.pod.find(&self.task.pod.containers.first()?.name)
    }

    /// Describes the kill for lack of memory that ended a container, if there was one.
    fn oom_kill(&self, layout: &CgroupLayout) -> Option<String> {
        // Read the saved configuration, because the limits may have changed since the start.
        let pod = read_json(&self.task.paths.pod_file()).ok().flatten();
        let asked = pod.as_ref().unwrap_or(&self.task.pod);
        let begun = asked.containers.iter().filter_map(|asked| Some((self.pod.find(&asked.name)?, asked)));
        for (container, asked) in begun {
            // For a system container, `lxc-start` only reports that it failed, not that it was killed.
            let fell =
                if container.kind == ContainerKind::App { container.killed_externally } else { container.exit_code != Some(0) };
            // The command of a build is usually a shell or a build tool, which outlives its killed child and then fails.
            let has_failed_build = self.task.volatile && container.exit_code != Some(0);
            if (fell || has_failed_build) && layout.oom_kills(&container.cgroup) > 0 {
                let limit = asked.limits.memory.map_or_else(|| "this server's".to_owned(), |m| format!("its limit of {m}"));
                return Some(format!("container {} was killed for lack of memory: it reached {limit}", container.name));
            }
        }
        None
    }

    /// Returns any other reason for the exit that the exit code does not explain.
    fn message(&self) -> Option<String> {
        if let Some(refusal) = &self.start_failure {
            return Some(refusal.message.clone());
        }
        let Some((name, code)) = &self.first_exit else {
            return self.killed.then(|| "it was killed, because it did not shut down in time".to_owned());
        };
        Some(if self.task.pod.containers.iter().any(|container| container.init_container && container.name == *name) {
            format!("init container {name} ended with exit code {code}, so the others were not started")
        } else {
            format!("container {name} ended with exit code {code}, so the pod was stopped")
        })
    }
}
