//! `roost secret key`: manages the key that encrypts secrets.

use crate::{
    client::change::{Route, apply_change, send_dry_run},
    command::login::prompt,
    output::{self, Column, Format, column, message, or_dash},
    parser::flags::{ChangeArgs, DryRunArgs},
    terminal,
};
use api::{
    Error, Kind, Result,
    cluster::{
        keyring::{KeyringView, Passphrase},
        server::Liveness,
    },
    path::{KEYRING, SERVERS},
    view::{ChangeSummary, ServerView},
};
use clap::{Args, Subcommand};
use http::Method;
use std::time::Duration;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Show the encryption key, and check that every secret can be decrypted
    ///
    /// The exit code is 1 if a secret cannot be decrypted.
    ///
    /// Example: roost secret key show
    Show {
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Encrypt all secrets with a new key, and delete the old key
    ///
    /// Containers are not affected.
    ///
    /// Example: roost secret key rotate
    Rotate {
        /// Abandon a lost key. The secrets that it encrypted become permanently unreadable
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Set the passphrase that recovers the key from the store alone
    ///
    /// Example: roost secret key passphrase
    Passphrase(PassphraseArgs),
    /// Recover a lost key with the passphrase
    ///
    /// If no key is lost, this only checks the passphrase.
    ///
    /// Example: roost secret key recover
    Recover(PassphraseArgs),
}

/// The arguments of the commands that take the recovery passphrase.
#[derive(Args)]
pub struct PassphraseArgs {
    /// A file with the passphrase, or - for standard input (default: prompt for it)
    pub file: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// The poll interval while waiting for a key rotation.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const COLUMNS: &[Column<KeyringView>] = &[
    column("KEY", |view| or_dash(view.keys.last())),
    column("CREATED", |view| view.created.to_string()),
    column("STATE", state),
    column("RECORDS", |view| view.records.to_string()),
    column("PASSPHRASE", |view| if view.recovery { "set" } else { "none" }.to_owned()),
];

fn state(view: &KeyringView) -> String {
    match (view.locked, view.rotating) {
        (true, _) => "missing".to_owned(),
        (false, true) => format!("rotating, {} of {} records left", view.pending, view.records),
        (false, false) => "ready".to_owned(),
    }
}

/// Runs a `roost secret key` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Show { output } => show(client, output).await,
        Command::Rotate { force, change } => rotate(client, force, &change).await,
        Command::Passphrase(args) => {
            apply_change(client, Route::post(&format!("{KEYRING}/passphrase")), &args.read(true).await?, args.change.dry_run)
                .await
        }
        Command::Recover(args) => recover(client, &args).await,
    }
}

async fn show(client: &Client, format: Format) -> Result<u8> {
    let view: KeyringView = client.get(KEYRING).await?;
    output::print_object(view.clone(), COLUMNS, format)?;
    if view.locked {
        return Err(Error::failed("the manager lacks this key").hint("see: roost secret key recover"));
    }
    unreadable_message(&view).map_or(Ok(0), |said| Err(Error::failed(said)))
}

fn unreadable_message(view: &KeyringView) -> Option<String> {
    (!view.unreadable.is_empty())
        .then(|| format!("these cannot be decrypted and need new values: {}", view.unreadable.join(", ")))
}

async fn rotate(client: &Client, force: bool, args: &ChangeArgs) -> Result<u8> {
    let path = format!("{KEYRING}/rotate?force={force}");
    if args.dry_run {
        return send_dry_run(client, Route::post(&path), &()).await;
    }
    client.send::<_, ChangeSummary>(Method::POST, &path, &()).await?;
    if args.detach {
        return Ok(0);
    }
    let late = |_| {
        Error::new(
            Kind::NotPlaced,
            format!("the rotation has not finished after {}, and continues in the background", args.timeout),
        )
        .hint("see: roost secret key show")
    };
    let view = tokio::time::timeout(args.timeout.duration(), wait_for_rotation(client)).await.map_err(late)??;
    crate::progress::wait_for_routes(client).await;
    message::done(&format!("secrets are encrypted with key {}", or_dash(view.keys.last())));
    unreadable_message(&view).iter().for_each(|said| message::note(said));
    for server in client.get::<Vec<ServerView>>(SERVERS).await?.iter().filter(|server| server.liveness != Liveness::Alive) {
        message::note(&format!("server {} does not answer, and keeps the old key until it is back", server.spec.name));
    }
    Ok(0)
}

async fn wait_for_rotation(client: &Client) -> Result<KeyringView> {
    let mut said = 0;
    loop {
        let view: KeyringView =
            client.get(KEYRING).await.map_err(|error| error.hint("the rotation continues when the manager is back"))?;
        if !view.rotating {
            return Ok(view);
        }
        if std::mem::replace(&mut said, view.pending) != view.pending {
            message::note(&state(&view));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn recover(client: &Client, args: &PassphraseArgs) -> Result<u8> {
    let (path, passphrase) = (format!("{KEYRING}/recover"), args.read(false).await?);
    if args.change.dry_run {
        return send_dry_run(client, Route::post(&path), &passphrase).await;
    }
    let changed: ChangeSummary = client.send(Method::POST, &path, &passphrase).await?;
    message::done(if changed.unchanged {
        "the passphrase is right, and no key is missing"
    } else {
        "the key is recovered, and is being rotated"
    });
    Ok(0)
}

impl PassphraseArgs {
    /// Reads the passphrase from the file or standard input, or prompts for it. A trailing newline is removed, so that a
    /// passphrase from a file can be typed later.
    async fn read(&self, twice: bool) -> Result<Passphrase> {
        if self.file.is_some() || !terminal::is_interactive() {
            return Ok(Passphrase { passphrase: crate::input::passphrase(self.file.as_deref().unwrap_or("-"))? });
        }
        let passphrase = prompt("Recovery passphrase: ", true).await?;
        if twice && prompt("Repeat the passphrase: ", true).await? != passphrase {
            return Err(Error::usage("the two passphrases differ: nothing was changed"));
        }
        Ok(Passphrase { passphrase })
    }
}
