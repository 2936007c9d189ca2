//! The commands that clients have prepared for containers. Docker creates, starts and inspects a command in three requests.

use api::{Error, Result, stream::ExecRequest};
use base::sync::IgnorePoison as _;
use dockermap::{container::exec, detach::DetachKeys, output::LogFormat};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};
use tokio::sync::watch;

/// The memory for the commands of one client, in bytes. Beyond it, its oldest that are not running are forgotten.
const BYTES_PER_CALLER_MAX: usize = 2 << 20;
/// The memory for the commands of all clients, in bytes.
const BYTES_MAX: usize = 16 << 20;
/// What a command counts beside its words and variables, in bytes.
const OVERHEAD_BYTES: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    Prepared,
    Running,
    Exited(i32),
}

pub struct Command {
    pub id: String,
    /// The identity of the client, which alone may use the command.
    pub owner: String,
    /// The id of the container.
    pub container: String,
    pub request: ExecRequest,
    pub format: LogFormat,
    pub keys: DetachKeys,
    pub progress: watch::Sender<Progress>,
    /// The columns and rows of the terminal.
    pub size: watch::Sender<Option<(u16, u16)>>,
}

/// The commands with their sizes, newest first.
#[derive(Default)]
pub struct Commands(Mutex<VecDeque<(Arc<Command>, usize)>>);

impl Commands {
    pub fn add(&self, command: Command) {
        let (mut all, owner) = (self.0.lock().ignore_poison(), command.owner.clone());
        let size = exec::size(&command.request) + OVERHEAD_BYTES;
        all.push_front((Arc::new(command), size));
        let (mut own, mut total) = (0, 0);
        all.retain(|(one, size)| {
            let is_own = one.owner == owner;
            (own, total) = (own + if is_own { *size } else { 0 }, total + size);
            total <= BYTES_MAX && (!is_own || own <= BYTES_PER_CALLER_MAX) || *one.progress.borrow() == Progress::Running
        });
    }

    pub fn find(&self, owner: &str, id: &str) -> Result<Arc<Command>> {
        let all = self.0.lock().ignore_poison();
        let found = all.iter().map(|(one, _)| one).find(|one| one.id == id && one.owner == owner);
        found.cloned().ok_or_else(|| Error::not_found(format!("No such exec instance: {id}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_sees_and_displaces_only_its_own_commands() {
        let commands = Commands::default();
        let add = |owner: &str, id: usize| {
            commands.add(Command {
                id: id.to_string(),
                owner: owner.to_owned(),
                container: String::new(),
                request: ExecRequest::new("main".parse().unwrap(), vec!["x".repeat(200_000)]),
                format: LogFormat::default(),
                keys: DetachKeys::default(),
                progress: watch::Sender::new(Progress::Prepared),
                size: watch::Sender::new(None),
            });
        };
        add("quiet", 0);
        (1..=100).for_each(|id| add("busy", id));
        let found =
            [("quiet", "0"), ("busy", "0"), ("busy", "1"), ("busy", "100")].map(|(owner, id)| commands.find(owner, id).is_ok());
        assert_eq!(found, [true, false, false, true]);
    }
}
