//! `roost stack git`: shows and changes how an application is deployed from git.

use crate::{
    client::change::{Route, apply_change},
    output,
    parser::flags::DryRunArgs,
    stack_client::path_of,
};
use api::{
    Error, Kind, Name, Result, Span,
    error::printable,
    stack::{
        StackView,
        git::{GitRemote, GitSettings, PreviewSettings, URL_PREFIX, WEBHOOK},
    },
    view::ServerView,
};
use clap::{Args, ValueEnum};
use wire::client::Client;

/// The value that removes a setting.
const NONE: &str = "none";

/// Show or change how an application is deployed from git
///
/// Without flags, this shows the URL for git push and the settings. Settings that no flag names stay as they are.
///
/// Example: roost stack git shop --follow https://git.example.org/team/shop.git
///
/// Example: roost stack git shop --previews preview.example.org
#[derive(Args)]
pub struct GitArgs {
    /// Name of the application
    name: Name,
    /// The branch that is deployed (default: main or master)
    #[arg(long)]
    branch: Option<String>,
    /// Deploy the new commits of this repository; none stops that
    #[arg(long, value_name = "URL")]
    follow: Option<String>,
    /// Time between two polls of the repository (default: 1m, or 1h with a webhook)
    #[arg(long, value_name = "DURATION")]
    every: Option<Span>,
    /// The secret with USER:PASSWORD or an access token for the repository, or none
    #[arg(long, value_name = "SECRET")]
    login: Option<String>,
    /// The secret that signs the webhooks of GitHub, GitLab or Gitea, or none
    #[arg(long, value_name = "SECRET")]
    webhook_secret: Option<String>,
    /// Give each other branch a stack with a host name below this domain; none deletes the previews
    #[arg(long, value_name = "DOMAIN")]
    previews: Option<String>,
    /// What the database of a new preview contains (default: empty)
    #[arg(long, value_name = "DATA")]
    preview_data: Option<PreviewData>,
    /// The secrets and addresses among the application's variables that previews get too, or none
    #[arg(long, value_name = "VARIABLE,...", value_delimiter = ',')]
    preview_env: Vec<String>,
    #[command(flatten)]
    change: DryRunArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum PreviewData {
    /// Nothing
    Empty,
    /// The latest backup of the application's database
    Backup,
}

/// Returns a setting after a flag that may replace or remove it.
fn merged(flag: Option<&String>, stored: Option<String>) -> Option<String> {
    flag.cloned().or(stored).filter(|value| value != NONE)
}

impl GitArgs {
    fn has_remote_flags(&self) -> bool {
        self.every.is_some() || self.login.is_some() || self.webhook_secret.is_some()
    }

    fn has_preview_flags(&self) -> bool {
        self.preview_data.is_some() || !self.preview_env.is_empty()
    }

    fn apply_to(&self, stored: GitSettings) -> Result<GitSettings> {
        let (old, before) = (stored.remote.clone().unwrap_or_default(), stored.previews.clone().unwrap_or_default());
        let remote = merged(self.follow.as_ref(), stored.remote.map(|remote| remote.url)).map(|url| GitRemote {
            url,
            every: self.every.or(old.every),
            login: merged(self.login.as_ref(), old.login),
            webhook_secret: merged(self.webhook_secret.as_ref(), old.webhook_secret),
        });
        let named = self.preview_env.iter().filter(|name| *name != NONE).cloned().collect();
        let previews = merged(self.previews.as_ref(), stored.previews.map(|own| own.domain)).map(|domain| PreviewSettings {
            domain,
            from_backup: self.preview_data.map_or(before.from_backup, |data| data == PreviewData::Backup),
            shared_variables: if self.preview_env.is_empty() { before.shared_variables } else { named },
        });
        if remote.is_none() && self.has_remote_flags() {
            return Err(Error::usage("--every, --login and --webhook-secret need a repository: add --follow"));
        }
        if previews.is_none() && self.has_preview_flags() {
            return Err(Error::usage("--preview-data and --preview-env need previews: add --previews"));
        }
        Ok(GitSettings { branch: self.branch.clone().or(stored.branch), remote, previews })
    }
}

/// Runs `roost stack git`.
pub async fn run(client: &Client, args: &GitArgs) -> Result<u8> {
    let stored = match client.get::<StackView>(&path_of(&args.name)).await {
        Err(error) if error.kind == Kind::NotFound => GitSettings::default(),
        view => view?.stack.git.unwrap_or_default().settings,
    };
    let has_main_flags = args.branch.is_some() || args.follow.is_some() || args.previews.is_some();
    if has_main_flags || args.has_remote_flags() || args.has_preview_flags() {
        let path = format!("{}/git", path_of(&args.name));
        return apply_change(client, Route::put(&path), &args.apply_to(stored)?, args.change.dry_run).await;
    }
    output::print(&describe(&stored, &push_url(client, &args.name).await?)).map(|()| 0)
}

/// Returns the URL to which git pushes. Every manager accepts it.
async fn push_url(client: &Client, name: &Name) -> Result<String> {
    let servers: Vec<ServerView> = client.get(api::path::SERVERS).await?;
    let manager =
        servers.iter().find(|server| server.spec.manager).ok_or_else(|| Error::failed("the cluster lists no manager"))?;
    let address = std::net::SocketAddr::new(manager.spec.address, api::path::MANAGER_PORT);
    let project = client.project().map(|project| format!("{project}/")).unwrap_or_default();
    Ok(format!("https://{address}{URL_PREFIX}{project}{name}.git"))
}

fn describe(settings: &GitSettings, url: &str) -> String {
    let mut rows =
        vec![("Push to", url.to_owned()), ("Branch", settings.branch.clone().unwrap_or_else(|| "main or master".to_owned()))];
    if let Some(remote) = &settings.remote {
        rows.push(("Follows", format!("{}, polled every {}", remote.url, remote.interval())));
        rows.extend(remote.login.iter().map(|secret| ("Login", format!("secret {secret}"))));
        rows.extend(remote.webhook_secret.iter().map(|secret| ("Webhook", format!("{url}/{WEBHOOK}, with secret {secret}"))));
    }
    if let Some(previews) = &settings.previews {
        let data = if previews.from_backup { "the latest backup" } else { "an empty database" };
        rows.push(("Previews", format!("below {}, with {data}", previews.domain)));
        let shared = Vec::from_iter(previews.shared_variables.iter().cloned()).join(", ");
        rows.extend((!shared.is_empty()).then_some(("Shared", shared)));
    }
    rows.iter().map(|(label, text)| format!("{label:10}{}\n", printable(text))).collect::<Vec<_>>().concat()
}
