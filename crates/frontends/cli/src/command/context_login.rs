//! `roost context login`: gets a token by single sign-on. Only the manager and the person's browser contact the provider.

use crate::{
    client::{connect, contexts},
    output::message,
    parser::flags::{DryRunArgs, Global},
};
use api::{
    Error, Kind, Name, Result,
    cluster::{
        access::{ApiAddress, Link, TOKEN_PREFIX},
        sso::{DeviceLogin, DeviceLoginPoll, DeviceLoginState, POLL_PATH, START_PATH, TOKEN_DESCRIPTION},
    },
    path,
    view::Whoami,
};
use clap::Args;
use std::time::Duration;
use wire::client::Client;

/// What `slow_down` adds to the interval (RFC 8628, 3.5).
const SLOW_DOWN: Duration = Duration::from_secs(5);

/// Sign in with the cluster's identity provider
///
/// The first time, give the manager's address and the fingerprint, which an administrator finds with: roost sso show
///
/// Without them, this renews the token of the current context.
///
/// Example: roost context login
#[derive(Args)]
pub struct SignInArgs {
    /// The address of a manager, or several with commas between them
    #[arg(value_name = "HOST[:PORT]", value_delimiter = ',', requires = "fingerprint")]
    addresses: Vec<ApiAddress>,
    /// The SHA-256 fingerprint of the cluster's CA
    #[arg(long, value_name = "HEX", requires = "addresses")]
    fingerprint: Option<String>,
    /// Name of the context to add or replace (default: the existing one, or the cluster's name)
    #[arg(long)]
    name: Option<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Returns the cluster to sign in to, without a token, and the context to save it as.
pub async fn target(global: &Global, args: &SignInArgs) -> Result<(Link, Option<Name>)> {
    let (token, selected) = (TOKEN_PREFIX.to_owned(), connect::selected_context(global)?);
    let Some(fingerprint) = &args.fingerprint else {
        let source = args.name.clone().filter(|name| contexts::link(name).is_ok()).or(selected);
        let saved = source.as_ref().map(contexts::link).transpose()?.flatten();
        let saved =
            saved.ok_or_else(|| Error::usage("there is no context to renew: give the manager's address and --fingerprint"))?;
        let link = Link { token, ..saved };
        let name = context_name(args, &link, source.into_iter().collect()).await?;
        return Ok((link, name));
    };
    let link = Link { token, addresses: args.addresses.clone(), authority: fingerprint.replace(':', "") };
    let link: Link = link.reveal().parse().map_err(|_| Error::usage("a fingerprint has 64 hexadecimal digits"))?;
    let name = context_name(args, &link, selected.into_iter().chain(contexts::names()?).collect()).await?;
    Ok((link, name))
}

/// Chooses among the saved contexts of a cluster. A working token that no sign-in could restore is replaced only on request.
async fn context_name(args: &SignInArgs, link: &Link, candidates: Vec<Name>) -> Result<Option<Name>> {
    if args.name.is_some() {
        return Ok(args.name.clone());
    }
    let mut outcome = Ok(None);
    for name in candidates {
        let Some(saved) = contexts::link(&name).ok().flatten().filter(|saved| saved.authority == link.authority) else {
            continue;
        };
        let token = match Client::from_link(Link { token: saved.token, ..link.clone() })?.get::<Whoami>(path::WHOAMI).await {
            Err(error) if error.kind == Kind::NotAllowed => None,
            other => other?.token.and_then(|token| token.api),
        };
        if token.is_none_or(|token| token.grant.description == TOKEN_DESCRIPTION) {
            return Ok(Some(name));
        }
        outcome = Err(Error::conflict(format!("context {name} has a token that is not from a sign-in"))
            .hint(format!("add --name {name} to replace it, or another name to keep both")));
    }
    outcome
}

/// Lets the person approve a sign-in, and returns the link with their token.
pub async fn sign_in(link: Link) -> Result<Link> {
    let client = Client::from_link(link.clone())?;
    let login: DeviceLogin = client.post(START_PATH, &()).await?;
    message::note(&format!("open {} in a browser, and enter or confirm the code {}", login.url, login.code));
    let request = DeviceLoginPoll { ticket: login.ticket.clone() };
    let (user, token) = wait(&login, || client.post(POLL_PATH, &request)).await?;
    message::done(&format!("signed in as {user}"));
    Ok(Link { token, ..link })
}

/// Polls for the user and the token. It continues through an outage of the manager or the provider, until the sign-in expires.
async fn wait<F: Future<Output = Result<DeviceLoginState>>>(
    login: &DeviceLogin,
    mut poll: impl FnMut() -> F,
) -> Result<(String, String)> {
    let (started, mut interval, mut is_down) = (base::env::timer(), login.interval.duration(), false);
    while started.elapsed() < login.valid.duration() {
        tokio::time::sleep(interval).await;
        match poll().await {
            Ok(DeviceLoginState::Approved { user, token }) => return Ok((user, token)),
            Ok(DeviceLoginState::Pending) => is_down = false,
            Ok(DeviceLoginState::SlowDown) => interval += SLOW_DOWN,
            Err(error) if error.kind != Kind::Unreachable => return Err(error),
            Err(_) if is_down => {}
            Err(error) => {
                message::note(&format!("still waiting: {}", error.message));
                is_down = true;
            }
        }
    }
    Err(Error::not_allowed("the sign-in was not approved in time").hint("repeat the command"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Span;

    #[tokio::test(start_paused = true)]
    async fn polling_slows_down_outlasts_an_outage_and_ends() {
        let (interval, valid) = (Span::seconds(1), Span::seconds(10));
        let login = DeviceLogin { ticket: String::new(), url: String::new(), code: String::new(), interval, valid };
        let mut answers = [Err(Error::unreachable("no leader")), Ok(DeviceLoginState::SlowDown)].into_iter();
        let (started, mut times) = (base::env::timer(), Vec::new());
        let waited = wait(&login, || {
            times.push(started.elapsed().as_secs());
            std::future::ready(answers.next().unwrap_or(Ok(DeviceLoginState::Pending)))
        });
        assert_eq!(waited.await.unwrap_err().kind, Kind::NotAllowed);
        assert_eq!(times, [1, 2, 8, 14]);
    }
}
