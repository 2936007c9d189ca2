//! The `roost store` process, which replaces itself with this server's etcd.

use crate::{
    config,
    member::{comparison, files::Files, log, program, reserve},
    processes::daemon,
};
use api::{Error, Result};
use std::os::unix::process::CommandExt as _;

/// The nice value of etcd. A member that waits for a processor misses heartbeats, which causes elections.
const NICE: i32 = -10;

/// Runs etcd. Returns only if that fails.
pub fn run() -> Result<()> {
    let (config, files) = (config::require()?, Files::default());
    let member = config.member.clone().ok_or_else(|| Error::not_found("this server has no member of the store"))?;
    base::stdio::note(&log::start_line(&member));
    reserve::maintain(&files, &member);
    if let Some(fault) = &member.rejected {
        return Err(Error::failed(fault.describe(&config.name)));
    }
    if !files.may_start(&member)? {
        return Err(Error::failed("this server has lost its copy of the store, and waits for the leader to add it again"));
    }
    files.history(&member).etcd_version.as_deref().map_or(Ok(()), program::require_upgrade_path)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::failed(format!("cannot ask the other members: {error}")))?;
    runtime.block_on(comparison::check_before_start(&files, &config, &member))?;
    drop(runtime);
    let mut command = program::command(program::invocation(&files.settings(&config.name, &member))?)?;
    daemon::raise_open_file_limit();
    // SAFETY: setpriority(2) takes only integers.
    if unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICE) } != 0 {
        base::stdio::note(&format!("cannot raise the priority of etcd: {}", std::io::Error::last_os_error()));
    }
    Err(Error::failed(format!("etcd cannot be started: {}", command.exec())))
}
