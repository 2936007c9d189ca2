//! `roost kubeconfig`: prints a configuration for Kubernetes clients.

use crate::{
    client::{connect, contexts},
    output::{self, message},
    parser::flags::Global,
};
use api::{
    Error, Result, Span,
    cluster::access::{ApiAddress, ApiGrant, Link, Role},
    path, project,
    view::{Token, Whoami},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use serde::de::IgnoredAny;
use serde_json::json;
use wire::client::Client;

/// The description of the new token in the list of tokens.
const DESCRIPTION: &str = "kubeconfig";

/// Print a configuration for kubectl, Helm and k9s
///
/// The configuration contains a new token with your own rights, so save it in a file that only you can read. Its namespace is the
/// selected project.
///
/// Example: roost kubeconfig --expires 30d
#[derive(Args)]
pub struct KubeconfigArgs {
    /// Lifetime of the token (default: 90d, or until your own token expires unless you are an administrator)
    #[arg(long, visible_alias = "expires", value_name = "DURATION")]
    valid: Option<Span>,
    /// Address at which the clients reach a manager (default: that of the context, or of the manager)
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Option<ApiAddress>,
}

/// Creates a token and prints the configuration.
pub async fn run(client: &Client, args: KubeconfigArgs, global: &Global) -> Result<()> {
    let namespace = client.project().filter(|name| *name != project::ALL).unwrap_or(project::DEFAULT);
    if namespace != project::DEFAULT {
        client.get::<IgnoredAny>(&format!("{}/{namespace}", project::PATH)).await?;
    }
    let context = connect::selected_context(global)?.as_ref().map(contexts::link).transpose()?.flatten();
    let caller: Whoami = client.get(path::WHOAMI).await?;
    let namespace = if client.project().is_some() { namespace } else { own_project(&caller) };
    // The project selects only the namespace, and does not limit the token.
    let request = json!({"valid": args.valid, "api": own_grant(&caller)});
    let token: Token = client.in_project(None).post(path::TOKENS, &request).await?;
    let missing = || Error::failed("the manager returned no API token");
    let link: Link = token.api.and_then(|api| api.link).ok_or_else(missing)?.parse()?;
    let address = args.address.as_ref().or(context.as_ref().unwrap_or(&link).addresses.first()).ok_or_else(missing)?;
    output::print(&configuration(&caller, &link, address, namespace))?;
    message::note(&format!("token {}   expires {}   it has your rights in all projects", token.id, token.expires));
    Ok(())
}

/// Returns `default`, unless the caller has roles only in other projects.
fn own_project(caller: &Whoami) -> &str {
    let is_excluded = caller.role == Role::User && !caller.projects.contains_key(project::DEFAULT);
    caller.projects.keys().next().filter(|_| is_excluded).map_or(project::DEFAULT, String::as_str)
}

/// Returns a grant with the caller's own rights.
pub(super) fn own_grant(caller: &Whoami) -> ApiGrant {
    match caller.token.as_ref().and_then(|token| token.api.as_ref()) {
        Some(own) => ApiGrant { description: DESCRIPTION.to_owned(), ..own.grant.clone() },
        None => ApiGrant { role: caller.role.clone(), user: caller.user.clone(), ..ApiGrant::for_user("", DESCRIPTION) },
    }
}

fn configuration(caller: &Whoami, link: &Link, address: &ApiAddress, namespace: &str) -> String {
    let (name, token, authority) = (format!("roost-{}", caller.cluster), &link.token, STANDARD.encode(&caller.authority));
    let user = json!(format!("{}@{name}", caller.user.as_deref().unwrap_or("admin")));
    // A manager's certificate lacks the address of a tunnel or a proxy, but always has this name.
    let is_certified = link.addresses.iter().any(|known| known.host == address.host);
    let server_name = if is_certified { "" } else { "\n    tls-server-name: localhost" };
    format!(
        r#"apiVersion: v1
kind: Config
current-context: {name}
contexts:
- name: {name}
  context:
    cluster: {name}
    user: {user}
    namespace: "{namespace}"
clusters:
- name: {name}
  cluster:
    server: https://{address}{server_name}
    certificate-authority-data: {authority}
users:
- name: {user}
  user:
    token: {token}
"#
    )
}
