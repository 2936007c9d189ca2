//! `roost login` and `roost logout`: save and delete the credentials for external registries.

use super::image;
use crate::{
    client::registry_credentials::DockerConfig,
    output::{self, message},
    terminal::{self, interrupt::Interrupt},
};
use api::{
    Error, Kind, Result,
    image::registry::external::{self, HUB},
    path,
    view::{Login, LoginRequest},
};
use base::supervise::Scope;
use clap::Args;
use http::Method;
use wire::client::Client;

/// Log in to a registry for later pulls, pushes and builds
///
/// The login is checked, and then saved in the same place as Docker's logins.
///
/// Example: roost login registry.example -u me
#[derive(Args)]
pub struct LoginArgs {
    /// The registry (default: Docker Hub)
    pub registry: Option<String>,
    /// User name at the registry (default: prompt for it)
    #[arg(short, long, value_name = "NAME")]
    pub username: Option<String>,
    /// Password or access token (default: prompt for it)
    #[arg(short, long, conflicts_with = "password_stdin")]
    pub password: Option<String>,
    /// Read the password from standard input
    #[arg(long, requires = "username")]
    pub password_stdin: bool,
    /// Do not verify the registry's certificate, and use plain HTTP if it does not support TLS
    #[arg(long)]
    pub insecure: bool,
}

/// Delete the saved login of a registry
///
/// Example: roost logout registry.example
#[derive(Args)]
pub struct LogoutArgs {
    /// The registry (default: Docker Hub)
    pub registry: Option<String>,
}

/// Runs `roost login`.
pub async fn login(client: &Client, args: LoginArgs) -> Result<()> {
    let registry = external::canonical_name(args.registry.as_deref().unwrap_or(HUB))?.to_owned();
    let mut kept = DockerConfig::open()?;
    let login = read_credentials(&args, &registry).await?;
    let request = LoginRequest { registry: registry.clone(), insecure: args.insecure, login, connection: Default::default() };
    client.send::<_, ()>(Method::POST, &format!("{}/login", path::REGISTRY), &request).await?;
    let place = kept.save(&registry, &request.login)?;
    message::note(&format!("kept in {place}"));
    // Scripts match on Docker's exact wording.
    output::print("Login Succeeded\n")
}

async fn read_credentials(args: &LoginArgs, registry: &str) -> Result<Login> {
    let at_terminal = terminal::is_interactive();
    let missing = || {
        Error::usage("a user name and a password are required").hint("as in: roost login registry.example -u me --password-stdin")
    };
    let user = match &args.username {
        Some(user) => user.clone(),
        None if at_terminal => prompt(&format!("User at {registry}: "), false).await?,
        None => return Err(missing()),
    };
    let password = match &args.password {
        Some(password) => {
            message::note("other users of this machine can see a password on the command line: use --password-stdin");
            password.clone()
        }
        None if at_terminal && !args.password_stdin => prompt("Password: ", true).await?,
        None => image::read_password(&user).await?,
    };
    if user.is_empty() || password.is_empty() { Err(missing()) } else { Ok(Login { user, password }) }
}

/// Prints `question` and reads one line from standard input. With `hidden`, the input is not echoed.
pub async fn prompt(question: &str, hidden: bool) -> Result<String> {
    let mut interrupt = Interrupt::listen()?;
    let unseen = hidden.then(terminal::ModeGuard::no_echo).flatten();
    message::prompt(question);
    let line = Scope::blocking(|| {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line).map(|_| line)
    });
    let line = tokio::select! {
        line = line => line.map_err(Error::failed)?,
        () = interrupt.wait() => Err(std::io::ErrorKind::Interrupted.into()),
    };
    if unseen.is_some() {
        message::note("");
    }
    let unheard = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::Interrupted => Error::new(Kind::Interrupted, "interrupted: nothing was changed"),
        _ => Error::failed(format!("cannot read the input: {error}")),
    };
    line.map(|line| line.trim_end_matches(['\r', '\n']).to_owned()).map_err(unheard)
}

/// Runs `roost logout`.
pub fn logout(args: &LogoutArgs) -> Result<()> {
    let registry = external::canonical_name(args.registry.as_deref().unwrap_or(HUB))?;
    if DockerConfig::open()?.remove(registry)? {
        return output::print(&format!("Removing login credentials for {registry}\n"));
    }
    message::note(&format!("not logged in to {registry}"));
    Ok(())
}
