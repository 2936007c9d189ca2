//! `roost db upgrade`. The manager performs the upgrade; this command writes the backups and shows the progress.

use super::{action_path, cancel, data::Database, db_ref, lifecycle};
use crate::{
    client::{change::print_planned_action, operation},
    command::login,
    managed_service::creation,
    output::message,
    parser::flags::DryRunArgs,
    progress, resource,
    terminal::{self, interrupt::Interrupt},
};
use api::{
    Error, Name, Result,
    operation::{OperationState, OperationView},
    primitives::name::database_volume,
    resource::{
        Db, Kind, RecordView,
        db::{Upgrade, UpgradeAction, UpgradePhase},
    },
    view::{ChangeSummary, Provisioned},
};
use clap::{ArgGroup, Args};
use wire::client::Client;

/// Upgrade an instance to another major or minor version
///
/// The databases are first backed up to the current directory. A major upgrade converts a copy of the data, and clients cannot
/// connect during that time. If the upgrade fails (exit code 7) or is interrupted, the old version keeps running on its old data.
///
/// Example: roost db upgrade postgresql1 --engine-version 17
///
/// Example: roost db upgrade mysql1 --image mariadb:10.11
#[derive(Args)]
#[command(group = ArgGroup::new("target").required(true).args(["image", "engine_version", "cancel", "rollback", "finalize"]))]
pub struct UpgradeArgs {
    /// Name of the database instance
    name: Name,
    /// The new image
    #[arg(long)]
    image: Option<String>,
    /// The new major version, built from Debian's packages: 11.8 for MariaDB, 17 for PostgreSQL
    #[arg(long, value_name = "VERSION")]
    engine_version: Option<String>,
    /// Stop the running upgrade, and keep the old version
    #[arg(long)]
    cancel: bool,
    /// Return to the version and data from before the last major upgrade; later writes are not carried over
    #[arg(long)]
    rollback: bool,
    /// Delete the data that upgrades and rollbacks have kept in the primary's volume
    #[arg(long)]
    finalize: bool,
    /// Do not write backup files; a major upgrade still keeps the old data in the volume
    #[arg(long)]
    no_backup: bool,
    /// Do not ask for confirmation of --rollback or --finalize
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Returns the name of the new image. Unless this is a dry run, the cluster has that image afterwards.
async fn provide_image(client: &Client, args: &UpgradeArgs) -> Result<String> {
    let (name, dry_run) = (&args.name, args.change.dry_run);
    if let Some(image) = &args.image {
        if !dry_run {
            creation::ensure_image(client, image).await?;
        }
        return Ok(image.clone());
    }
    let version = api::path::segment(args.engine_version.as_deref().unwrap_or_default());
    let path = format!("{}?engine_version={version}&dry_run={dry_run}", action_path(name, "image"));
    let Provisioned { mut images, changed, .. } = client.post(&path, &()).await?;
    creation::follow_build(client, name, changed).await?;
    images.pop().ok_or_else(|| Error::failed("the manager has named no image"))
}

async fn fetch_spec(client: &Client, name: &Name) -> Result<Db> {
    Ok(resource::get(client, Kind::Db, name).await?.1)
}

/// Runs `roost db upgrade`.
pub async fn run(client: &Client, args: UpgradeArgs) -> Result<u8> {
    let (name, before) = (&args.name, fetch_spec(client, &args.name).await?);
    let actions = [
        (args.cancel, UpgradeAction::Cancel),
        (args.rollback, UpgradeAction::Rollback),
        (args.finalize, UpgradeAction::Finalize),
    ];
    if let Some((_, action)) = actions.into_iter().find(|(is_asked, _)| *is_asked) {
        return run_action(client, &args, action, &before).await;
    }
    if before.stopped {
        return Err(Error::conflict(format!("{name} is stopped")).hint(format!("start it: roost db start {name}")));
    }
    let image = provide_image(client, &args).await?;
    if args.change.dry_run {
        let target = args.engine_version.as_ref().map_or(image, |version| format!("version {version}"));
        return print_planned_action(&format!("back up {name}, and upgrade it to {target}"));
    }
    let view: RecordView = client.get(&resource::resource_path(Kind::Db, name)).await?;
    // Skip the backup if the instance is not running, because it cannot be dumped. The manager accepts a new image for such an
    // instance only as a repair.
    if !args.no_backup && before.upgrades.active().is_none() && view.runs.first().is_some_and(|primary| primary.serves) {
        for database in before.databases.clone() {
            Database { client, instance: name, engine: before.engine, name: database }.back_up(None, true).await?;
        }
    }
    let mut interrupt = Interrupt::listen()?;
    let started: ChangeSummary = client.post(&action_path(name, "upgrade"), &serde_json::json!({"image": image})).await?;
    let Some(id) = started.operation else {
        message::done(&format!("{name} has this image already"));
        return Ok(0);
    };
    let ended = tokio::select! {
        ended = follow(client, &id) => ended?,
        () = interrupt.wait() => return cancel_after_interrupt(client, name, &id).await,
    };
    drop(interrupt);
    report(client, name, &ended).await
}

/// Prints the steps of an upgrade, and returns its operation once it has ended.
async fn follow(client: &Client, id: &str) -> Result<OperationView> {
    let mut shown = String::new();
    let print = |view: &OperationView| {
        if let Some(progress) = view.progress.as_ref().filter(|progress| progress.message != shown) {
            message::note(&format!("  {}", progress.message));
            shown.clone_from(&progress.message);
        }
    };
    let ended = operation::follow(client, id, print).await;
    ended.map_err(|error| error.detail("the manager continues the upgrade, or returns to the old version"))
}

async fn report(client: &Client, name: &Name, ended: &OperationView) -> Result<u8> {
    let value = ended.result.as_ref().and_then(|result| result.value.clone());
    let Some(upgrade) = value.and_then(|value| api::json::from_value::<Upgrade>(value).ok()) else {
        return operation::result_of(ended).map(|_| 0);
    };
    progress::wait_for_routes(client).await;
    if upgrade.phase == UpgradePhase::Failed {
        let error = Error::new(api::Kind::RolledBack, format!("{name} was not upgraded, and keeps its old version and data"));
        let error = upgrade.message.lines().filter(|line| !line.trim().is_empty()).fold(error, |error, line| error.detail(line));
        return Err(match lifecycle::wait_until_ready(client, name).await {
            Ok(()) => error,
            Err(down) => error.detail(down.message).hint(format!("see: roost why {name}")),
        });
    }
    if upgrade.major {
        let spec = fetch_spec(client, name).await?;
        let kept = format!("{}.before-upgrade-{}", spec.engine.as_str(), upgrade.started.0);
        message::done(&format!("{name} is upgraded to {}", upgrade.image.name));
        for (setting, value) in &upgrade.settings {
            message::note(&format!("  set {setting}={value} to keep the old version's default"));
        }
        message::note(&format!(
            "  the old data, with every write before the upgrade, is {kept} in volume {}",
            database_volume(name)
        ));
        message::note(&format!("  to go back to it: roost db upgrade {name} --rollback"));
        message::note(&format!("  to free its space: roost db upgrade {name} --finalize"));
        spec.replica.iter().for_each(|server| message::note(&format!("  copying the data to the replica on {server}")));
    }
    lifecycle::wait_until_ready(client, name).await.map(|()| 0)
}

async fn request(client: &Client, name: &Name, action: UpgradeAction, change: &DryRunArgs) -> Result<u8> {
    let edit = |spec: &mut Db| {
        spec.upgrades.action = Some(action);
        Ok(())
    };
    resource::edit(client, db_ref(name), edit, change).await
}

async fn cancel_after_interrupt(client: &Client, name: &Name, id: &str) -> Result<u8> {
    message::note("  cancelling the upgrade");
    // A conflict means that the upgrade has just ended.
    cancel(client, id).await.or_else(|error| if error.kind == api::Kind::Conflict { Ok(()) } else { Err(error) })?;
    let ended = operation::follow(client, id, |_| {}).await?;
    if ended.state != OperationState::Cancelled {
        return report(client, name, &ended).await;
    }
    if let Some(error) = ended.error.filter(|error| !error.details.is_empty()) {
        return Err(error);
    }
    progress::wait_for_routes(client).await;
    lifecycle::wait_until_ready(client, name).await?;
    Err(Error::new(api::Kind::Interrupted, format!("the upgrade was cancelled: {name} keeps its old version and data")))
}

/// Cancels, rolls back or finalises an upgrade.
async fn run_action(client: &Client, args: &UpgradeArgs, action: UpgradeAction, before: &Db) -> Result<u8> {
    let name = &args.name;
    let loss = match (action, &before.upgrades.previous) {
        (UpgradeAction::Rollback, Some(previous)) => {
            Some(format!("return {name} to its data of {}, without the writes since then", previous.upgraded))
        }
        (UpgradeAction::Finalize, _) => Some(format!("delete the data that {name} has kept of other versions")),
        _ => None,
    };
    if let Some(what) = loss.filter(|_| !args.yes && !args.change.dry_run) {
        if !terminal::is_interactive() {
            return Err(Error::usage(format!("this would {what}: add -y to agree")));
        }
        if !matches!(login::prompt(&format!("{what}? [y/N] "), false).await?.trim(), "y" | "yes") {
            return Err(Error::failed("nothing was changed"));
        }
    }
    let code = request(client, name, action, &args.change).await?;
    if args.change.dry_run {
        return Ok(code);
    }
    if let (UpgradeAction::Rollback, Some(previous)) = (action, &before.upgrades.previous) {
        let kept = format!("{}.after-upgrade-{}", before.engine.as_str(), previous.upgraded.0);
        message::note(&format!("  the newer version's data is kept as {kept} in volume {}", database_volume(name)));
    }
    if !before.stopped {
        lifecycle::wait_until_ready(client, name).await?;
    }
    Ok(code)
}
