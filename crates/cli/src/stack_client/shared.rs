//! Provides what a stack needs but does not own: a web server for its sites, and the passphrase of its new backups.

use crate::{
    input, managed_service,
    output::message,
    resource::{self, ResourceRef},
};
use api::{
    Error, Kind as ErrorKind, Name, Result,
    cluster::server::Liveness,
    object::ObjectKind,
    path,
    resource::{Kind, Secret, Spec, Webserver},
    stack::{StackObject, StackRequest, generated::GENERATE},
    view::{ChangeSummary, ServerView},
};
use serde_json::json;
use std::{
    env, fs,
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};
use wire::client::Client;

/// The catalogue app that a new web server runs.
const WEBSERVER_APP: &str = "nginx";
/// The number of random bytes in a generated passphrase.
const PASSPHRASE_BYTES: usize = 20;

/// Completes a request. A dry run creates nothing, and adds what it would create to the request, so that the plan shows it.
pub async fn provide(client: &Client, stack: &Name, request: &mut StackRequest, dry_run: bool) -> Result<()> {
    let has = |kind: ObjectKind| request.objects.iter().any(|object| object.kind == kind);
    let needs_webserver = has(ObjectKind::Site) && !has(Kind::Webserver.into());
    provide_passphrases(client, stack, &mut request.objects, dry_run).await?;
    if needs_webserver && resource::fetch_all(client, &[Kind::Webserver]).await?.is_empty() {
        request.objects.extend(provide_webserver(client, dry_run).await?);
    }
    Ok(())
}

/// Creates a web server without an owner, on the first server whose ports 80 and 443 are free.
async fn provide_webserver(client: &Client, dry_run: bool) -> Result<Option<StackObject>> {
    let mut servers: Vec<ServerView> = client.get(path::SERVERS).await?;
    servers.retain(|server| server.liveness == Liveness::Alive && server.spec.is_schedulable());
    let name = managed_service::choose_name(client, None, Kind::Webserver, WEBSERVER_APP).await?;
    let mut image = managed_service::image_or_default(None, WEBSERVER_APP);
    let publish = [80, 443].map(managed_service::same_port);
    let mut failure = Error::not_placed("no server is available for a web server");
    if dry_run {
        let server = &servers.first().ok_or(failure)?.spec.name;
        message::note(&format!("the cluster has no web server, so {name} is created outside the stack, for all stacks to share"));
        return Ok(Some(StackObject::new(
            Kind::Webserver,
            name.as_str(),
            json!({"server": server, "image": image, "publish": publish}),
        )));
    }
    managed_service::ensure_image(client, &mut image).await?;
    let target = format!("{}?generation=0", resource::resource_path(Kind::Webserver, &name));
    for server in servers.iter().map(|server| &server.spec.name) {
        match client.put::<_, ChangeSummary>(&target, &json!({"server": server, "image": image, "publish": publish})).await {
            Ok(_) => message::note(&format!("created the web server {name} on {server}, outside the stack")),
            // Another client may have created it meanwhile.
            Err(_) if resource::get::<Webserver>(client, Kind::Webserver, &name).await.is_ok() => {}
            Err(error) if matches!(error.kind, ErrorKind::Conflict | ErrorKind::NotPlaced) => {
                failure = error.hint("create one at other ports first: roost webserver add <server> -p 8080:80 -p 8443:443");
                continue;
            }
            Err(error) => return Err(error),
        }
        return managed_service::wait_until_ready(client, ResourceRef { kind: Kind::Webserver, name: &name }).await.map(|_| None);
    }
    Err(failure)
}

/// Gives the new backups that ask for it the passphrase that this machine keeps for the stack.
async fn provide_passphrases(client: &Client, stack: &Name, objects: &mut [StackObject], dry_run: bool) -> Result<()> {
    let asks = |object: &&mut StackObject| {
        let is_backup = object.kind == ObjectKind::Other(Kind::Backup) && object.spec.is_object();
        is_backup && object.annotations.contains_key(GENERATE) && object.spec["passphrase"]["value"].is_null()
    };
    let mut asking: Vec<&mut StackObject> = objects.iter_mut().filter(asks).collect();
    if asking.is_empty() {
        return Ok(());
    }
    let known = resource::fetch_all(client, &[Kind::Backup]).await?;
    asking.retain(|object| known.iter().all(|view| view.record.name.as_str() != object.name));
    if asking.is_empty() {
        return Ok(());
    }
    let file = passphrase_file(stack)?;
    let is_shared =
        |spec: &Spec| matches!(spec, Spec::Backup(other) if asking.iter().any(|new| new.spec["to"] == other.to.as_str()));
    if let Some(other) = known.iter().find(|view| is_shared(&view.record.spec)).filter(|_| !file.exists()) {
        return Err(Error::not_found(format!(
            "a new backup shares the repository of backup {}, and needs its passphrase",
            other.record.name
        ))
        .hint(format!("write the passphrase into {}", file.display())));
    }
    let passphrase = passphrase_in(&file, dry_run)?;
    asking.into_iter().for_each(|object| object.spec["passphrase"] = json!(passphrase));
    Ok(())
}

fn passphrase_file(stack: &Name) -> Result<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    let missing = || Error::usage("there is no directory for the passphrase of the backups: set HOME or XDG_CONFIG_HOME");
    Ok(config.ok_or_else(missing)?.join("roost/passphrases").join(stack.as_str()))
}

/// Reads a passphrase, or generates it if its file is missing. It is saved before it is used, because a repository outlives a
/// change that fails.
fn passphrase_in(file: &Path, dry_run: bool) -> Result<Secret> {
    if file.exists() {
        return Ok(managed_service::secret(input::text(file)?.trim()));
    }
    let passphrase = hex::encode(base::env::random_bytes::<PASSPHRASE_BYTES>());
    if !dry_run {
        save(file, &passphrase).map_err(|error| Error::failed(format!("cannot write {}: {error}", file.display())))?;
        message::note(&format!("the backups' passphrase is in {}; keep a copy outside the cluster", file.display()));
    }
    Ok(managed_service::secret(passphrase))
}

/// Creates a file that only its owner can read. It never replaces one.
fn save(file: &Path, line: &str) -> io::Result<()> {
    let folder = file.parent().unwrap_or(file);
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let mut fresh = tempfile::NamedTempFile::new_in(folder)?;
    writeln!(fresh, "{line}")?;
    fresh.as_file().sync_all()?;
    fresh.persist_noclobber(file)?;
    fs::File::open(folder)?.sync_all()
}
