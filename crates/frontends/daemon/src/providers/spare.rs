//! The provider `spare`: listed machines that are joined over SSH when they are needed, and leave the cluster afterwards.
//!
//! Each machine is a kind of its own with a stock of one, so a machine that fails backs off alone. A file on the manager records
//! each machine that is in use, and is what `list` returns.

use super::{process, ssh};
use crate::config;
use api::{
    Name,
    resource::fleet::{
        Fleet,
        protocol::{CreateRequest, MachineKind, Offer, ProviderMachine},
    },
};
use control::provider::{Caller, Failure};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};
use tokio::process::Command;

/// The usual time until a machine has joined, in seconds. It includes the installation of packages.
const JOIN_S: u64 = 120;
/// The usual time until a machine that is switched off has joined, in seconds.
const POWER_ON_S: u64 = 300;
const LEAVE_SCRIPT: &str = include_str!("leave.sh");
/// The exit code of [`LEAVE_SCRIPT`] on a machine that is another server.
const OTHER_SERVER: i32 = 3;

/// The record of a machine that is in use.
#[derive(Serialize, Deserialize)]
struct InUse {
    /// The machine as the fleet lists it.
    destination: String,
    /// Whether Roost may be running on the machine. If so, the machine is not released before it has answered.
    reached: bool,
}

fn folder(fleet: &Caller) -> PathBuf {
    config::state_path("spare").join(fleet.name.as_str())
}

fn file_error(file: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {error}", file.display()))
}

impl InUse {
    fn load(fleet: &Caller, name: &Name) -> Result<Option<Self>, Failure> {
        let file = folder(fleet).join(name.as_str());
        match fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| file_error(&file, error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(file_error(&file, error)),
        }
    }

    fn save(&self, fleet: &Caller, name: &Name) -> Result<(), Failure> {
        let file = folder(fleet).join(name.as_str());
        let write = || -> io::Result<()> {
            fs::create_dir_all(folder(fleet))?;
            let mut fresh = fs::File::create(file.with_extension("new"))?;
            fresh.write_all(&serde_json::to_vec(self)?)?;
            fresh.sync_all()?;
            fs::rename(file.with_extension("new"), &file)
        };
        write().map_err(|error| file_error(&file, error))
    }

    /// Returns the machine as the protocol describes it. The id is the name, because a destination is used again and again.
    fn listed(self, name: &Name) -> ProviderMachine {
        ProviderMachine {
            id: name.to_string(),
            name: name.to_string(),
            addresses: vec![self.destination.clone()],
            kind: self.destination,
        }
    }
}

pub fn describe(spec: &Fleet) -> Result<Offer, Failure> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let exists = |program: &str| std::env::split_paths(&path).any(|folder| folder.join(program).is_file());
    let mut programs = [&spec.power_on, &spec.power_off].into_iter().filter_map(|command| command.first()).map(String::as_str);
    if let Some(missing) = programs.find(|program| !exists(program)).or((!exists("ssh")).then_some("ssh")) {
        return Err(Failure::new(format!("the manager has no program {missing}")));
    }
    let boot_s = Some(if spec.power_on.is_empty() { JOIN_S } else { POWER_ON_S });
    let kind = |machine: &String| MachineKind { kind: machine.clone(), boot_s, stock: Some(1), ..MachineKind::default() };
    Ok(Offer { kinds: spec.machines.iter().map(kind).collect(), can: Vec::new() })
}

pub async fn create(fleet: &Caller, request: &CreateRequest) -> Result<ProviderMachine, Failure> {
    let fresh = || InUse { destination: request.kind.clone(), reached: false };
    let machine = InUse::load(fleet, &request.name)?.unwrap_or_else(fresh);
    machine.save(fleet, &request.name)?;
    power(&fleet.spec.power_on, &machine.destination).await?;
    Ok(machine.listed(&request.name))
}

/// Joins a machine. One that is not powered on by the fleet must answer at once.
pub async fn install(fleet: &Caller, name: &Name) -> Result<(), Failure> {
    let machine = InUse::load(fleet, name)?.ok_or_else(|| Failure::new("this manager has no record of the machine"))?;
    let probe = ssh::run_script(&machine.destination, "").await?;
    if probe.code != Some(0) {
        return Err(Failure { retry_after: (!fleet.spec.power_on.is_empty()).then_some(ssh::RETRY), ..probe.failure() });
    }
    let machine = InUse { reached: true, ..machine };
    machine.save(fleet, name)?;
    ssh::install(name, &machine.destination, fleet.spec.worker).await
}

pub fn list(fleet: &Caller) -> Result<Vec<ProviderMachine>, Failure> {
    let entries = match fs::read_dir(folder(fleet)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(|error| file_error(&folder(fleet), error))?,
    };
    let names = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<Name>().ok());
    names.filter_map(|name| InUse::load(fleet, &name).map(|machine| Some(machine?.listed(&name))).transpose()).collect()
}

/// Removes the cluster's state from a machine, and switches it off. The binary and the packages stay for the next time.
pub async fn delete(fleet: &Caller, id: &str) -> Result<(), Failure> {
    let name: Name = id.parse().map_err(|error: api::Error| Failure::new(error.message))?;
    let Some(machine) = InUse::load(fleet, &name)? else { return Ok(()) };
    let left = ssh::run_script(&machine.destination, &format!("name={name}\n{LEAVE_SCRIPT}")).await?;
    match left.code {
        // The machine was listed by mistake, and must keep running.
        Some(OTHER_SERVER) => {}
        Some(code) if code == 0 || code == ssh::UNREACHABLE && !machine.reached => {
            let machine = InUse { reached: false, ..machine };
            machine.save(fleet, &name)?;
            power(&fleet.spec.power_off, &machine.destination).await?;
        }
        _ => return Err(left.failure()),
    }
    let file = folder(fleet).join(name.as_str());
    fs::remove_file(&file).map_err(|error| file_error(&file, error))
}

/// Runs a command that switches a machine on or off, if the fleet has one.
async fn power(words: &[String], destination: &str) -> Result<(), Failure> {
    let Some((program, arguments)) = words.split_first() else { return Ok(()) };
    let mut command = Command::new(program);
    command.args(arguments).arg(destination.rsplit('@').next().unwrap_or(destination));
    let ended = process::run(command, b"").await?;
    if ended.code == Some(0) { Ok(()) } else { Err(Failure::new(format!("{program}: {}", ended.failure().message))) }
}
