//! The agent's side of `exec` in system containers. It uses `lxc-attach`, which applies the container's own configuration.

use super::{LXC_PATH, require_tool};
use crate::{
    Error, Result,
    container::oci_spec,
    engine::Engine,
    exec::{
        self, Target,
        protocol::{Attach, EntryMethod},
    },
    paths::PodPaths,
    security::user,
    sys,
};
use driver::runtime::ExecHandle;
use model::{InstanceId, stream::ExecRequest};
use nix::fcntl::OFlag;
use std::{
    os::fd::{AsFd as _, BorrowedFd},
    path::{Path, PathBuf},
};

/// Runs a command in a system container.
pub fn attach(engine: &Engine, id: InstanceId, request: &ExecRequest) -> Result<ExecHandle> {
    let target = Target::find(engine, id, request)?;
    let container = &target.container;
    let root = sys::open_directory(&PathBuf::from(format!("/proc/{}/root", target.pid)))?;
    let user = user::lookup(root.as_fd(), request.user.as_deref().unwrap_or(&container.user), &[])?;
    let words = with_workdir(root.as_fd(), request)?;
    let paths = PodPaths::new(engine.options(), id).container(&container.name);
    let (name, uid, gid) = (paths.lxc_name(), user.uid.to_string(), user.gid.to_string());
    // A privileged command gets only extra capabilities. On v2 `lxc-attach` must leave the command in the cgroup that the exec
    // helper has chosen, because the one that LXC would choose shows no limits.
    let more = match (request.privileged, engine.shape().is_v2()) {
        (true, true) => &["--elevated-privileges=CAP|CGROUP"][..],
        (true, false) => &["--elevated-privileges=CAP"],
        (false, true) => &["--elevated-privileges=CGROUP"],
        (false, false) => &[],
    };
    let own = ["-n", &name, "-P", LXC_PATH, "--keep-env", "-u", &uid, "-g", &gid];
    let own = own.iter().chain(more).chain(&["--"]);
    let mut env = oci_spec::merge_env(&container.env, &request.env);
    env.push("container=lxc".to_owned());
    let attach = Attach {
        program: require_tool("lxc-attach")?,
        arguments: own.map(|word| (*word).to_owned()).chain(words).collect(),
        env: oci_spec::environment(&env, &user, &target.hostname, request.terminal.is_some()),
        first: target.pid,
        uid: user.uid,
        tuning: container.tuning.clone(),
    };
    exec::start(engine, &target, request, EntryMethod::Attach(attach))
}

/// Returns the command line, wrapped in a shell that changes to the requested directory if there is one. `lxc-attach` always
/// starts in `/`.
fn with_workdir(root: BorrowedFd<'_>, request: &ExecRequest) -> Result<Vec<String>> {
    let Some(directory) = request.workdir.as_deref().filter(|directory| *directory != "/") else {
        return Ok(request.command.clone());
    };
    sys::open_in_root(root, Path::new(directory), OFlag::O_PATH | OFlag::O_DIRECTORY)
        .map_err(|_| Error::text(format!("there is no directory {directory:?} in the container")))?;
    let shell = ["/bin/sh", "-c", r#"cd "$0" && exec "$@""#, directory];
    Ok(shell.into_iter().map(str::to_owned).chain(request.command.iter().cloned()).collect())
}
