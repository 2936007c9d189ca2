//! The worker process: reads tasks from standard input, and writes replies to standard output.

use crate::{
    copies::Copies,
    error_context,
    scratch::{Index, Scratch},
};
use model::{
    Error, Result,
    backup::{
        contents::STATE,
        session::{Reply, Task},
    },
};
use serde::Serialize;
use serde_json::Value;
use std::{
    io::{self, Write as _},
    path::Path,
    sync::mpsc,
};

/// Runs tasks until standard input ends, which also interrupts the current task. Restore points get `format`, so that the
/// previous version can open those from before an upgrade is confirmed. `set_background` is told before each task whether the
/// process must yield to workloads.
pub fn run(directory: &Path, format: u32, set_background: fn(bool)) -> Result<()> {
    let (sender, lines) = mpsc::sync_channel(1);
    std::thread::spawn(move || {
        io::stdin().lines().map_while(io::Result::ok).for_each(|line| drop(sender.send(line)));
        std::process::exit(0);
    });
    let access = model::json::from_str(&lines.recv().unwrap_or_default()).map_err(|_| out_of_order())?;
    let mut worker = Scratch::new(access, directory).map(|mut scratch| {
        scratch.format = format;
        Worker { scratch, copies: Copies::default(), index: None }
    });
    for line in lines {
        let task = model::json::from_str(&line).map_err(|_| out_of_order())?;
        set_background(yields(&task));
        reply(&Reply::Done(worker.as_mut().map_err(|error| error.clone()).and_then(|worker| worker.run_task(task))));
    }
    Ok(())
}

/// Whether a task yields processor and disk to workloads. Containers are frozen during a catch-up, and a site may be down until
/// its restore has ended, so those do not.
const fn yields(task: &Task) -> bool {
    matches!(
        task,
        Task::Copy(_) | Task::Save { .. } | Task::Check | Task::Repair | Task::Forget(_) | Task::Drop(_) | Task::MakeRoom(_)
    )
}

fn reply(reply: &Reply) {
    let _ = writeln!(io::stdout(), "{}", serde_json::to_string(reply).unwrap_or_default());
}

fn progress(text: String) {
    reply(&Reply::Progress(text));
}

fn out_of_order() -> Error {
    Error::failed("the backup worker got an unexpected message")
}

fn encode_result(result: Result<impl Serialize>) -> Result<Value> {
    model::json::to_value(result?).map_err(error_context("write an answer"))
}

struct Worker {
    scratch: Scratch,
    copies: Copies,
    index: Option<Index>,
}

impl Worker {
    fn run_task(&mut self, task: Task) -> Result<Value> {
        let Self { scratch, copies, index } = self;
        match task {
            Task::Create => encode_result(scratch.repository.create()),
            Task::List => encode_result(scratch.list()),
            Task::Copy(trees) => {
                copies.finish(scratch)?;
                let (started, has_converged) = Copies::start(scratch, &trees)?;
                *copies = started;
                Ok(has_converged.into())
            }
            Task::CatchUp => encode_result(copies.catch_up()),
            Task::Discard(items) => encode_result(items.iter().try_for_each(|item| copies.discard(scratch, item))),
            Task::Save { host, tags, contents, state, damaged } => {
                progress("computing digests".to_owned());
                copies.finish(scratch)?;
                scratch.damaged = damaged;
                state.iter().try_for_each(|state| scratch.write(STATE, state))?;
                encode_result(scratch.save(&host, tags, *contents, &progress))
            }
            Task::Check => encode_result(scratch.repository.check()),
            Task::Repair => encode_result(scratch.repository.repair(&progress)),
            Task::Locks => encode_result(scratch.repository.locks()),
            Task::Unlock(dead) => encode_result(scratch.repository.unlock(dead.as_deref())),
            Task::Open(snapshot) => encode_result(Ok(&index.insert(scratch.open(&snapshot)?).contents)),
            Task::Stats(snapshot) => encode_result(scratch.open(&snapshot).map(|index| index.stats())),
            Task::Merge { files, to } => encode_result(scratch.merge(index.as_ref().ok_or_else(out_of_order)?, &files, &to)),
            Task::Fetch(only) => encode_result(
                scratch.fetch(index.as_ref().ok_or_else(out_of_order)?, only.as_deref(), &progress).map(|()| &scratch.data),
            ),
            Task::State => encode_result(scratch.state()),
            Task::Install { item, to, replace } => encode_result(scratch.install(&item, &to, replace)),
            Task::Forget(snapshots) => encode_result(scratch.repository.forget(&snapshots)),
            Task::Drop(snapshots) => encode_result(scratch.repository.drop_snapshots(&snapshots)),
            Task::MakeRoom(snapshots) => encode_result(scratch.repository.make_room(&snapshots)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_yields_except_while_containers_are_frozen_or_data_is_restored() {
        assert!([Task::Copy(Default::default()), Task::Check, Task::Forget(Vec::new())].iter().all(yields));
        assert!(![Task::CatchUp, Task::Open(String::new()), Task::Fetch(None)].iter().any(yields));
    }
}
