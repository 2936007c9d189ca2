//! Provides the passphrase of a stack's new backups, which is kept outside the cluster.

use crate::{input, managed_service, output::message, resource};
use api::{
    Error, Name, Result,
    object::ObjectKind,
    resource::{Kind, Secret, Spec},
    stack::{
        StackObject,
        generated::{GENERATE, Generator},
    },
};
use serde_json::json;
use std::{
    env, fs,
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};
use wire::client::Client;

/// The number of random bytes in a generated passphrase.
const PASSPHRASE_BYTES: usize = 20;

/// Gives the new backups that ask for it the passphrase that this machine keeps for the stack.
pub async fn provide(client: &Client, stack: &Name, objects: &mut [StackObject], dry_run: bool) -> Result<()> {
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
    let passphrase = passphrase_in(client, &file, dry_run).await?;
    asking.into_iter().for_each(|object| object.spec["passphrase"] = json!(passphrase));
    Ok(())
}

fn passphrase_file(stack: &Name) -> Result<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    let missing = || Error::usage("there is no directory for the passphrase of the backups: set HOME or XDG_CONFIG_HOME");
    Ok(config.ok_or_else(missing)?.join("roost/passphrases").join(stack.as_str()))
}

/// Reads a passphrase, or requests one if its file is missing. It is saved before it is used, because a repository outlives a
/// change that fails.
async fn passphrase_in(client: &Client, file: &Path, dry_run: bool) -> Result<Secret> {
    if file.exists() {
        return Ok(managed_service::secret(input::text(file)?.trim()));
    }
    let passphrase = managed_service::generated_value(client, Generator::Hex(PASSPHRASE_BYTES)).await?;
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
