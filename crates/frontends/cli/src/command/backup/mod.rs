//! `roost backup`: scheduled backups to a restic repository, with test restores that verify them.

mod args;
mod list;
mod wait;
mod window;

pub use args::{Command, KeyArgs, RecoveryArgs};
pub use wait::{check_first_run, for_first_run};

use crate::{
    client::change::{Route, apply_change, send_dry_run},
    output::{self, Format, message},
    resource::{self, ResourceRef, ShowArgs},
};
use api::{
    Error, Name, Result,
    backup::{BackupForget, BackupRepair, BackupRestore, Subject, log::Moment},
    path,
    resource::{Backup, Kind, Resource as _},
    view::{ChangeSummary, VolumeView},
};
use args::{AddArgs, OperationArgs, RestoreArgs, SetArgs};
use http::Method;
use serde::de::IgnoredAny;
use wire::client::Client;

/// Runs a `roost backup` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::Set(args) => set(client, args).await,
        Command::List(args) => list::list_backups(client, &args).await,
        Command::Show(args) => show(client, &args).await,
        Command::Points { name, output } => {
            let args = output::ListArgs { output, ..Default::default() };
            output::list(client.get(&action_path(&name, "points")).await?, list::POINT_COLUMNS, &args).map(|()| 0)
        }
        Command::Run(args) => run_operation(client, &args, "run", &()).await,
        Command::Prove(args) => run_operation(client, &args, "prove", &()).await,
        Command::Restore(args) => restore(client, args).await,
        Command::Cancel { name, change: args } => {
            apply_change(client, Route::post(&action_path(&name, "cancel")), &(), args.dry_run).await
        }
        Command::Release { name, change: args } => release(client, &name, args.dry_run).await,
        Command::Prune(args) => run_operation(client, &args, "prune", &()).await,
        Command::Forget { work, points, force } => run_operation(client, &work, "forget", &BackupForget { points, force }).await,
        Command::Repair { work, unlock } => run_operation(client, &work, "repair", &BackupRepair { unlock }).await,
        Command::Delete(args) => resource::delete(client, Kind::Backup, &args).await,
    }
}

fn action_path(name: &Name, verb: &str) -> String {
    format!("{}/{verb}", resource::resource_path(Kind::Backup, name))
}

/// A paused backup may give access to the log that another cluster has saved.
async fn show(client: &Client, args: &ShowArgs) -> Result<u8> {
    let code = resource::show(client, Kind::Backup, args).await?;
    if args.output == Format::Table {
        let (_, spec) = resource::get::<Backup>(client, Kind::Backup, &args.name).await?;
        if spec.continuous || spec.paused && matches!(spec.subject, Subject::Db(_)) {
            window::print(client, &action_path(&args.name, "points")).await?;
        }
    }
    Ok(code)
}

async fn restore(client: &Client, args: RestoreArgs) -> Result<u8> {
    let at = args.at.or(args.before_deployment.map(Moment::Deployment));
    let RestoreArgs { work, point, only, from, beside, server, replace, keep_volumes, path, to, .. } = args;
    let request = BackupRestore { point, at, only, from, name: beside, server, replace, keep_volumes, path, to };
    run_operation(client, &work, "restore", &request).await
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let subject = resolve_subject(client, &args.subject).await?;
    let name = args.name.map_or_else(|| Name::parse("backup", &api::primitives::name::host_label(subject.name())), Ok)?;
    let mut spec = Backup { paused: args.paused, ..Backup::new(subject, args.to) };
    args.settings.apply(&mut spec);
    api::spec::validate::check(spec.validate())?;
    args.keys.read_or_prompt(&spec.to, true).await?.apply(&mut spec);
    let code = resource::add(client, ResourceRef { kind: Kind::Backup, name: &name }, &spec, &args.change).await?;
    if args.change.dry_run {
        return Ok(code);
    }
    message::done(&format!("added backup {name}; keep its passphrase outside the cluster"));
    if args.detach || args.paused { Ok(0) } else { wait::for_first_run(client, &name).await }
}

/// Resolves the argument that names what to back up. A bare name selects the database, container or volume with that name, and a
/// job only if there is none of those.
async fn resolve_subject(client: &Client, text: &str) -> Result<Subject> {
    if text.contains('/') || text == "cluster" {
        return text.parse();
    }
    let is_volume = client.get::<Vec<VolumeView>>(path::VOLUMES).await?.iter().any(|volume| volume.name == text);
    let exists = async |list: &str| client.get::<IgnoredAny>(&format!("{list}/{text}")).await.is_ok();
    let other = match Name::parse("container", text) {
        Ok(name) if exists(&path::resources(Kind::Db)).await => Some(Subject::Db(name)),
        Ok(name) if exists(path::CONTAINERS).await => Some(Subject::Container(name)),
        Ok(name) if !is_volume && exists(path::JOBS).await => Some(Subject::Job(name)),
        _ => None,
    };
    match (other, is_volume) {
        (Some(other), true) => Err(Error::usage(format!("{text} is ambiguous: write {other} or volume/{text}"))),
        (Some(other), false) => Ok(other),
        (None, true) => Ok(Subject::Volume(text.to_owned())),
        (None, false) if Name::parse("stack", text).is_ok() && exists(api::stack::PATH).await => {
            Err(Error::not_found(format!("{text} is a stack: give each of its volumes and databases a backup"))
                .hint(format!("see: roost stack show {text}")))
        }
        (None, false) => Err(Error::not_found(format!("no volume, container or database {text:?}, and no job"))),
    }
}

async fn set(client: &Client, args: SetArgs) -> Result<u8> {
    let (_, known) = resource::get::<Backup>(client, Kind::Backup, &args.name).await?;
    let keys = args.keys.read(&known.to)?;
    let edit = |spec: &mut Backup| {
        args.settings.apply(spec);
        keys.apply(spec);
        spec.paused = args.pause || spec.paused && !args.resume;
        Ok(())
    };
    resource::edit(client, ResourceRef { kind: Kind::Backup, name: &args.name }, edit, &args.change).await
}

async fn release(client: &Client, name: &Name, dry_run: bool) -> Result<u8> {
    let path = action_path(name, "release");
    if dry_run {
        return send_dry_run(client, Route::post(&path), &()).await;
    }
    let changed: ChangeSummary = client.send(Method::POST, &path, &()).await?;
    changed.summary.iter().for_each(|line| if changed.unchanged { message::note(line) } else { message::done(line) });
    Ok(0)
}

async fn run_operation(client: &Client, args: &OperationArgs, verb: &str, body: &(impl serde::Serialize + Sync)) -> Result<u8> {
    let path = action_path(&args.name, verb);
    if args.change.dry_run {
        return send_dry_run(client, Route::post(&path), body).await;
    }
    let before = wait::fetch_status(client, &args.name).await?;
    let started: ChangeSummary = client.send(Method::POST, &path, body).await?;
    match started.operation {
        _ if args.detach => Ok(0),
        Some(id) => wait::for_operation(client, &args.name, &id).await,
        None => wait::for_new_status(client, &args.name, &before).await,
    }
}
