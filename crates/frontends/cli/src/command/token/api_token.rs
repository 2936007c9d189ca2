//! `roost token create --role`: creates tokens for the API.

use crate::{
    client::change::print_planned_action,
    output::{self, message},
};
use api::{
    Error, Kind, Name, Result, Span,
    cluster::access::{ApiAddress, ApiGrant, Role},
    path,
    view::Token,
};
use clap::{ArgGroup, Args};
use http::Method;
use serde::de::IgnoredAny;
use std::io::IsTerminal as _;
use wire::client::Client;

#[derive(Args)]
#[command(group = ArgGroup::new("api_token").args(["role", "user", "stack"]).multiple(true))]
pub struct BearerArgs {
    /// Create an API token with this role: admin, auditor, read, metrics or deploy:<job>
    #[arg(long, conflicts_with_all = ["uses", "registry", "cloud_init"])]
    role: Option<Role>,
    /// Create an API token that may only apply this stack of the selected project
    #[arg(long, value_name = "NAME", conflicts_with_all = ["role", "uses", "registry", "cloud_init", "worker"])]
    stack: Option<Name>,
    /// Create an API token with this user's roles; --role limits it to viewer, operator, deployer, owner, auditor or deploy:<job>
    #[arg(long, value_name = "NAME", conflicts_with_all = ["uses", "registry", "cloud_init"])]
    user: Option<String>,
    /// Print a link for adding a context, instead of the bare token
    #[arg(long, requires = "api_token")]
    link: bool,
    /// A description of the token's purpose or owner
    #[arg(long, requires = "api_token", value_name = "TEXT")]
    description: Option<String>,
    /// An additional address at which clients reach the manager; it is added to the link and to the manager's certificate
    #[arg(long = "address", requires = "api_token", value_name = "HOST[:PORT]")]
    addresses: Vec<ApiAddress>,
    /// Repositories that a deploy role may push to (default: team/<job>*)
    #[arg(long = "repository", requires = "api_token", value_name = "NAME[*]")]
    repositories: Vec<String>,
}

impl BearerArgs {
    /// Whether the flags request an API token.
    pub const fn is_requested(&self) -> bool {
        self.role.is_some() || self.user.is_some() || self.stack.is_some()
    }
}

/// Creates an API token and prints it.
pub async fn create(client: &Client, args: BearerArgs, valid: Option<Span>, dry_run: bool) -> Result<u8> {
    let BearerArgs { role, stack, user, link, description, addresses, repositories } = args;
    let role = role.or(stack.clone().map(Role::Deploy)).unwrap_or(Role::User);
    if dry_run {
        return print_planned_action(&format!("create a token with the role {role}"));
    }
    let grant = ApiGrant { role, description: description.unwrap_or_default(), repositories, addresses, user };
    let mut request = serde_json::json!({"valid": valid, "api": grant});
    if stack.is_some() {
        request["stack"] = true.into();
    }
    let token: Token = client.send(Method::POST, path::TOKENS, &request).await?;
    let made = token.api.ok_or_else(|| Error::failed("the manager returned no API token"))?;
    let line = made.link.unwrap_or_default();
    output::print(&format!("{}\n", if link { line.clone() } else { token.token.unwrap_or_default() }))?;
    message::note(&format!("token {}   role {}   expires {}   it is shown only once", token.id, grant.role, token.expires));
    if let Some(user) = grant.user.as_ref().filter(|_| !matches!(grant.role, Role::Deploy(_))) {
        message::note(&format!("  it acts as {user} in all of that user's projects"));
    }
    if let Role::Deploy(job) = &grant.role {
        let prefix = made.project.map(|project| project + "/").unwrap_or_default();
        message::note(&format!("  it may push to {prefix}{}", made.grant.repositories.join(&format!(", {prefix}"))));
        // A missing job is only a note and not an error, because a job's first image is pushed before the job exists.
        if stack.is_none()
            && client
                .get::<IgnoredAny>(&format!("{}/{job}?brief=true", path::JOBS))
                .await
                .is_err_and(|error| error.kind == Kind::NotFound)
        {
            message::note(&format!("  there is no job {job} yet"));
        }
    }
    // The link contains the token, so print it only on a terminal and not into a script's log.
    if !link && std::io::stdout().is_terminal() && std::io::stderr().is_terminal() {
        message::note(&format!("  on another machine: roost context add {line}"));
    }
    Ok(0)
}
