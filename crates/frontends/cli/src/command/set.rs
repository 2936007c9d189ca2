//! `roost set`, which changes the limits of a running container, and the flags for system containers.

use crate::{
    client::change::{Route, send_dry_run},
    parser::{
        flags::ChangeArgs,
        values::{PairArg, StorageArg},
    },
    progress::{self, WaitOptions, WaitState},
};
use api::{
    Bytes, Cpu, Error, Result, Span, path,
    report::Phase,
    spec::system::SystemRules,
    view::{ChangeSummary, ContainerView, LimitName, LimitsRequest},
};
use clap::Args;
use http::Method;
use std::str::FromStr;
use wire::client::Client;

/// The flags for system containers, and `--privileged`, which also applies to application containers.
#[derive(Args, Clone, Default)]
pub struct SystemArgs {
    /// Give the container's root user all privileges and devices of the server's root user
    #[arg(long)]
    pub privileged: bool,
    /// For a system container: allow containers to run inside it
    #[arg(long)]
    pub nesting: bool,
    /// For a system container: set a raw LXC configuration key, such as lxc.prlimit.nofile=1024
    #[arg(long, value_name = "KEY=VALUE")]
    pub lxc: Vec<PairArg>,
    /// For a system container: its position in the start order when its server boots; lower numbers start first, one at a time
    #[arg(long, value_name = "NUMBER")]
    pub autostart_order: Option<u32>,
    /// For a system container: the delay before the next container in the start order when its server boots
    #[arg(long, value_name = "DURATION", requires = "autostart_order")]
    pub autostart_delay: Option<Span>,
}

impl SystemArgs {
    /// Converts the flags to the API type.
    pub fn rules(&self) -> SystemRules {
        SystemRules {
            // `TemplateArgs::template` stores `--privileged` in the container's `rights` field instead, because the flag applies
            // to application containers too.
            privileged: false,
            nesting: self.nesting,
            lxc: self.lxc.iter().map(|PairArg(key, value)| (key.clone(), value.clone())).collect(),
            autostart_order: self.autostart_order,
            autostart_delay: self.autostart_delay.unwrap_or_default(),
            clone_id: None,
        }
    }
}

/// The value of a limit flag: a limit, or `none` to remove it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitArg<T> {
    Value(T),
    Remove,
}

impl<T: FromStr<Err = Error>> FromStr for LimitArg<T> {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        if text == "none" { Ok(Self::Remove) } else { text.parse().map(Self::Value) }
    }
}

/// A positive number of processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountArg(u32);

impl FromStr for CountArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let wrong = || Error::usage(format!("{text:?} is not a number of processes: use 1 or more, or none"));
        text.parse().ok().filter(|count| *count > 0).map(Self).ok_or_else(wrong)
    }
}

/// Change the limits of a running container, without a restart
///
/// Example: roost set c1 --memory 512M --cpu 2
#[derive(Args)]
pub struct SetArgs {
    /// The container, as [server:]name
    pub target: String,
    /// Memory limit and reservation, or none
    #[arg(short, long, value_name = "SIZE")]
    pub memory: Option<LimitArg<Bytes>>,
    /// CPU limit and reservation in cores, or none
    #[arg(long, alias = "cpus", value_name = "CORES")]
    pub cpu: Option<LimitArg<Cpu>>,
    /// Maximum number of processes and threads, or none for the default
    #[arg(long, alias = "pids-limit", value_name = "COUNT")]
    pub pids: Option<LimitArg<CountArg>>,
    /// Disk space limit for the container's own files and logs, such as size=2G, or none
    #[arg(long, value_name = "size=SIZE")]
    pub storage_opt: Option<LimitArg<StorageArg>>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

impl SetArgs {
    fn request(&self) -> LimitsRequest {
        fn value<T: Copy>(limit: Option<LimitArg<T>>) -> Option<T> {
            match limit {
                Some(LimitArg::Value(value)) => Some(value),
                Some(LimitArg::Remove) | None => None,
            }
        }
        let without = [
            (LimitName::Memory, matches!(self.memory, Some(LimitArg::Remove))),
            (LimitName::Cpu, matches!(self.cpu, Some(LimitArg::Remove))),
            (LimitName::Pids, matches!(self.pids, Some(LimitArg::Remove))),
            (LimitName::Disk, matches!(self.storage_opt, Some(LimitArg::Remove))),
        ];
        LimitsRequest {
            memory: value(self.memory),
            cpu: value(self.cpu),
            pids: value(self.pids).map(|CountArg(count)| count),
            disk: value(self.storage_opt).map(|StorageArg(size)| size),
            without: without.into_iter().filter(|(_, asked)| *asked).map(|(name, _)| name).collect(),
            ..LimitsRequest::default()
        }
    }
}

/// Runs `roost set`.
pub async fn set(client: &Client, args: SetArgs) -> Result<u8> {
    let one = format!("{}/{}", path::CONTAINERS, path::segment(&args.target));
    let (order, request) = (format!("{one}/limits"), args.request());
    if request == LimitsRequest::default() {
        return Err(Error::usage("nothing to change: give --memory, --cpu, --pids or --storage-opt"));
    }
    if args.change.dry_run {
        return send_dry_run(client, Route::post(&order), &request).await;
    }
    let changed: ChangeSummary = client.send(Method::POST, &order, &request).await?;
    if args.change.detach || changed.unchanged {
        return Ok(0);
    }
    let watch = format!("{one}?watch=true");
    progress::wait_until(
        client,
        WaitOptions { name: &args.target, path: &watch, timeout: args.change.timeout.duration() },
        limits_status,
    )
    .await?;
    Ok(0)
}

/// Reports whether the requested limits are in effect. A container that is not running counts as done.
fn limits_status(view: &ContainerView) -> WaitState {
    let runs = matches!(view.phase, Some(Phase::Running | Phase::Frozen));
    if !runs || view.limits_in_force.as_ref() == Some(&view.limits) {
        return WaitState::Reached;
    }
    let message = view.message.clone().unwrap_or_else(|| "changing limits".to_owned());
    WaitState::Pending { done: 0, total: 1, message }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::spec::Limits;

    #[test]
    fn limits_are_set_taken_away_and_left_alone() {
        let args = SetArgs {
            target: "c1".to_owned(),
            memory: Some("512M".parse().unwrap()),
            cpu: Some("none".parse().unwrap()),
            pids: None,
            storage_opt: Some("size=1G".parse().unwrap()),
            change: ChangeArgs { detach: false, timeout: Span(1), dry_run: false },
        };
        let before = Limits { memory: Some(Bytes(1)), cpu: Some(Cpu(500)), pids: Some(7), ..Limits::default() };
        let after = args.request().applied_to(&before);
        assert_eq!(
            after,
            Limits { memory: Some(Bytes(512 << 20)), cpu: None, pids: Some(7), disk: Some(Bytes(1 << 30)), ..Limits::default() }
        );
        assert!("0".parse::<LimitArg<CountArg>>().is_err() && "much".parse::<LimitArg<Bytes>>().is_err());
        assert!("2G".parse::<LimitArg<StorageArg>>().is_err() && "size=".parse::<LimitArg<StorageArg>>().is_err());
    }
}
