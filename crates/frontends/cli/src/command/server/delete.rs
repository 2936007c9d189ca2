//! `roost server delete`: removes a server from the cluster, and undoes what `roost server add` did to its machine.

use super::{
    check,
    confirm::{self, ConfirmArgs},
    destination::{Destination, SshArgs, SshLogin},
    facts::Facts,
    remote::Remote,
    server_path,
    software::STEPS_SCRIPT,
};
use crate::{
    client::change::{Route, apply_change, send_dry_run},
    output::message,
    progress::ProgressLine,
};
use api::{
    Error, Name, Result,
    cluster::install::{INSTALLER, Installer},
    path,
    view::{ChangeSummary, ServerView},
};
use clap::Args;
use http::Method;
use wire::client::Client;

const NO_UNINSTALL_HINT: &str = "to remove it from the cluster without touching the machine, add --no-uninstall";

/// Remove a server from the cluster
///
/// A server that was added over SSH is also uninstalled, which deletes its containers, its data, and the files and packages
/// installed for Roost.
///
/// Example: roost server delete s3
#[derive(Args)]
pub struct DeleteArgs {
    /// Name of the server
    name: Name,
    /// SSH address for uninstalling, as [user@]host (default: the address that the server was added with)
    address: Option<Destination>,
    /// Remove the server even if it has containers or volumes, which --dry-run lists
    #[arg(long)]
    force: bool,
    /// Do not connect to the machine, and leave its files and packages in place
    #[arg(long, conflicts_with = "address")]
    no_uninstall: bool,
    #[command(flatten)]
    ssh: SshArgs,
    #[command(flatten)]
    consent: ConfirmArgs,
}

/// Runs `roost server delete`.
pub async fn run(client: &Client, args: DeleteArgs) -> Result<u8> {
    let server: ServerView = client.get(&server_path(&args.name)).await?;
    let removal = |force: bool| format!("{}?force={force}", server_path(&args.name));
    let login = if args.no_uninstall { None } else { SshLogin::find(args.address, args.ssh, &server.spec.labels)? };
    let Some(login) = login else {
        return remove(client, &removal(args.force), args.consent.change.dry_run).await;
    };
    let admitted = async || client.send::<_, ChangeSummary>(Method::DELETE, &(removal(args.force) + "&dry_run=true"), &()).await;
    let effects = admitted().await?.summary;
    let remote =
        Remote::open(&login).await.map_err(|error| if error.hint.is_none() { error.hint(NO_UNINSTALL_HINT) } else { error })?;
    let facts = Facts::gather(&remote, client.get::<Installer>(INSTALLER).await?.manager).await?;
    check_can_uninstall(&server, &facts, &login, args.force)?;
    let work = async {
        // Check again, because containers may have been placed while waiting for confirmation.
        admitted().await?;
        uninstall(&remote).await?;
        // Remove the server from the cluster last: if this command is interrupted, the next attempt needs the SSH address stored
        // there.
        apply_change(client, Route::delete(&removal(true)), &(), false).await?;
        message::done(&format!("{} is uninstalled and removed from the cluster", args.name));
        Ok(())
    };
    args.consent.confirm_and_run(&plan(&facts, effects), work).await
}

/// Removes the server from the cluster, and prints the data and instances that this has affected.
async fn remove(client: &Client, path: &str, dry_run: bool) -> Result<u8> {
    if dry_run {
        return send_dry_run(client, Route::delete(path), &()).await;
    }
    let removed: ChangeSummary = client.delete(path, &()).await?;
    removed.summary.iter().skip(1).for_each(|effect| message::note(effect));
    crate::progress::wait_for_routes(client).await;
    Ok(0)
}

fn check_can_uninstall(server: &ServerView, facts: &Facts, login: &SshLogin, force: bool) -> Result<()> {
    let name = &server.spec.name;
    // An interrupted `server delete` leaves a machine that is in no cluster. Accept such a machine, unless the server is still
    // reporting from another machine.
    if !facts.is_server(&server.spec) && (facts.has("member") || check::has_reported(server) && !facts.has("receipt")) {
        return Err(Error::conflict(format!("the machine at {} is not server {name}", login.destination)).hint(NO_UNINSTALL_HINT));
    }
    if facts.has("volume") && !force {
        let error = Error::conflict(format!("server {name} still has volumes: {}", facts.all("volume").join(", ")));
        return Err(error.hint("add --force to delete them, or --no-uninstall to leave them on the machine"));
    }
    Ok(())
}

fn plan(facts: &Facts, effects: Vec<String>) -> Vec<String> {
    let lists = [
        ("delete the volumes", facts.all("volume")),
        (
            "remove these packages, unless others need them:",
            [facts.receipt_entries("purge"), facts.receipt_entries("remove")].concat(),
        ),
        ("remove", facts.receipt_entries("file").into_iter().filter(|file| !file.ends_with(".new")).collect()),
    ];
    let mut plan = vec![format!("stop Roost and its containers, and delete {}", path::STATE_DIR)];
    plan.extend(lists.iter().filter(|(_, list)| !list.is_empty()).map(|(verb, list)| format!("{verb} {}", list.join(", "))));
    let mut effects = effects.into_iter();
    plan.extend(effects.next().map(|removal| removal + " from the cluster").into_iter().chain(effects));
    plan
}

async fn uninstall(remote: &Remote) -> Result<()> {
    let line = ProgressLine::new("uninstall");
    let done = remote.run(STEPS_SCRIPT, &["uninstall"], tokio::io::empty()).await;
    line.finish();
    done.map(drop).map_err(|error| confirm::step_error("uninstall", error))
}
