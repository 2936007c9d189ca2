//! Ends: of one program, what follows for the others of its pod; of the last one, the record.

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
use api::{Name, spec::ContainerKind};
use std::{os::fd::AsFd as _, time::Duration};

/// When one container ends, the others have so long to stop before they are killed.
const OTHERS_GRACE: Duration = Duration::from_secs(10);

impl EventLoop<'_> {
    /// Notes which children have ended.
    pub(super) fn reap(&mut self) {
        loop {
            let mut status = 0;
            // SAFETY: the status lives through the call.
            let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
            if pid <= 0 {
                break;
            }
            let Some(container) = self.pod.containers.iter_mut().find(|c| c.child == pid) else { continue };
            let code = container.record_exit(status);
            container.console = None;
            let name = container.name.clone();
            if !self.stopping {
                self.handle_exit(name, code);
            }
        }
        if !self.stopping {
            self.start_pending();
        }
    }

    /// After one whose end others wait for, and that went well, the pod goes on. Any other that ends by itself takes the rest with it.
    fn handle_exit(&mut self, name: Name, code: i32) {
        let all = &self.task.pod.containers;
        let early = |name| start_order::runs_to_completion(all, name);
        let lone = all.iter().filter(|container| !early(&container.name)).count() == 1;
        let last = if early(&name) { code != 0 } else { !lone };
        if last {
            self.first_exit = Some((name, code));
            self.stop(OTHERS_GRACE);
        }
    }

    /// Starts those whose turn has come. Who watches the pod is let go then, to look again.
    fn start_pending(&mut self) {
        let before = self.pod.containers.len();
        if let Err(refusal) = self.pod.start_pending(self.task, self.listener.as_fd()) {
            self.start_failure = Some(refusal);
            self.stop(OTHERS_GRACE);
        }
        if self.pod.containers.len() > before {
            self.register_outputs();
            self.clients.retain(|client| client.console.is_some() || !client.answered);
        }
    }

    /// Everything has ended: record, then clean up, in this order, so that no exit code is ever lost.
    pub(super) fn finish(mut self) -> Result<()> {
        let at = now();
        for output in &mut self.outputs {
            let mut encoded = Vec::new();
            output.lines.finish(at, &mut encoded);
            self.pod.containers[output.container].log.write(&encoded);
        }
        let layout = CgroupLayout::detect();
        let record = ExitRecord {
            started: Some(self.pod.started),
            ended: at,
            exit_code: self.exit_code(),
            message: layout.as_ref().ok().and_then(|layout| self.message(layout)),
        };
        let written = record.write(&self.task.paths.exit_file());
        if let Ok(layout) = layout {
            // What a system container left running, and processes that joined from outside.
            let _ = layout.kill(&self.cgroup()).and_then(|()| layout.remove(&self.cgroup()));
        }
        let _ = std::fs::remove_file(self.task.paths.run.join(SOCKET));
        self.close_clients(record.message.as_deref());
        written
    }

    /// The pod's first container's; of one that has not begun, that of whose end kept it from that, and never 0: its work is not done. LXC's
    /// keeper does not pass on how a system ended: zero, unless we killed it.
    pub(super) fn exit_code(&self) -> i32 {
        if self.killed && self.task.pod.containers.iter().any(|c| c.kind == ContainerKind::System) {
            return KILLED;
        }
        if let Some(refusal) = &self.start_failure {
            return refusal.code;
        }
        match self.first() {
            Some(first) => first.exit_code.unwrap_or(KILLED),
            None => {
                let last = || self.pod.containers.last().and_then(|last| last.exit_code);
                self.first_exit.as_ref().map(|(_, code)| *code).or_else(last).filter(|code| *code != 0).unwrap_or(KILLED)
            }
        }
    }

    /// The pod's first container, if it has begun.
    fn first(&self) -> Option<&Container> {
        self.pod.find(&self.task.pod.containers.first()?.name)
    }

    /// What there is to say beyond the exit code.
    fn message(&self, layout: &CgroupLayout) -> Option<String> {
        // Limits may have been changed since.
        let pod = read_json(&self.task.paths.pod_file()).ok().flatten();
        let asked = pod.as_ref().unwrap_or(&self.task.pod);
        let begun = asked.containers.iter().filter_map(|asked| Some((self.pod.find(&asked.name)?, asked)));
        for (container, asked) in begun {
            // Of a system, its keeper says no more than that it ended badly.
            let fell =
                if container.kind == ContainerKind::App { container.killed_externally } else { container.exit_code != Some(0) };
            if fell && layout.oom_kills(&container.cgroup) > 0 {
                let limit = asked.limits.memory.map_or_else(|| "this server's".to_owned(), |m| format!("its limit of {m}"));
                return Some(format!("container {} was killed for want of memory: it reached {limit}", container.name));
            }
        }
        if let Some(refusal) = &self.start_failure {
            return Some(refusal.message.clone());
        }
        let (name, code) = self.first_exit.as_ref()?;
        Some(if asked.containers.iter().any(|container| container.init_container && container.name == *name) {
            format!("init container {name} ended with exit code {code}, so the others were not started")
        } else {
            format!("container {name} ended with exit code {code}, so the pod was stopped")
        })
    }
}
