//! `roost sso`: the OpenID provider that people sign in with.

use crate::{
    client::change::{Route, apply_change},
    input,
    output::{self, Column, Format, column, message},
    parser::flags::DryRunArgs,
};
use api::{
    Result, Span,
    cluster::sso::{EMAIL_CLAIM, PATH, SsoRequest, SsoSettings, SsoView},
};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use wire::client::Client;

#[derive(Subcommand)]
pub enum SsoCommand {
    Set(Box<SetArgs>),
    /// Show the provider, and the command with which people sign in
    ///
    /// Example: roost sso show
    Show {
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Turn single sign-on off; tokens stay valid until they expire or are revoked
    ///
    /// Example: roost sso delete
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        change: DryRunArgs,
    },
}

/// Set the OpenID provider, in place of all earlier settings
///
/// The client must be allowed to use the device flow. The settings are tested before they are stored.
///
/// Example: roost sso set --issuer https://id.example.org --client-id cluster --secret-file secret.txt
#[derive(Args)]
pub struct SetArgs {
    /// The provider's issuer URL
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// Roost's client id at the provider
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// Read the client secret from this file, or from standard input for -
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Send the secret only in the request's body (client_secret_post)
    #[arg(long, requires = "secret_file")]
    secret_in_body: bool,
    /// Trust only the CAs in this PEM file for the provider
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// The scopes to request besides openid
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', default_value = "profile,email")]
    scopes: Vec<String>,
    /// The claim that names a new user
    #[arg(long, value_name = "CLAIM", default_value = EMAIL_CLAIM)]
    name_claim: String,
    /// Treat every e-mail address as verified; only for a provider where people cannot choose their own
    #[arg(long)]
    trust_email: bool,
    /// The claim that lists a person's groups
    #[arg(long, value_name = "CLAIM", default_value = "groups")]
    groups_claim: String,
    /// How long a sign-in lasts
    #[arg(long, value_name = "DURATION", default_value = "8h")]
    valid: Span,
    #[command(flatten)]
    change: DryRunArgs,
}

const COLUMNS: &[Column<SsoView>] = &[
    column("ISSUER", |sso| sso.settings.issuer.clone()),
    column("CLIENT", |sso| sso.settings.client_id.clone()),
    column("NAME-CLAIM", |sso| sso.settings.name_claim.clone()),
    column("TRUST-EMAIL", |sso| if sso.settings.trust_email { "yes" } else { "no" }.to_owned()),
    column("GROUPS-CLAIM", |sso| sso.settings.groups_claim.clone()),
    column("VALID", |sso| sso.settings.valid.to_string()),
];

/// Runs a `roost sso` subcommand.
pub async fn run(client: &Client, command: SsoCommand) -> Result<u8> {
    match command {
        SsoCommand::Set(args) => set(client, *args).await,
        SsoCommand::Show { output } => {
            let view: SsoView = client.get(PATH).await?;
            output::print_object(view.clone(), COLUMNS, output)?;
            message::note(&invitation(&view));
            Ok(0)
        }
        SsoCommand::Delete { change } => apply_change(client, Route::delete(PATH), &(), change.dry_run).await,
    }
}

async fn set(client: &Client, args: SetArgs) -> Result<u8> {
    let SetArgs {
        issuer,
        client_id,
        secret_file,
        secret_in_body,
        ca,
        scopes,
        name_claim,
        trust_email,
        groups_claim,
        valid,
        change,
    } = args;
    let secret = secret_file.map(input::text).transpose()?.map(|text| text.trim().to_owned());
    let ca = ca.map(input::text).transpose()?;
    let settings = SsoSettings { issuer, client_id, secret_in_body, ca, scopes, name_claim, trust_email, groups_claim, valid };
    let code = apply_change(client, Route::put(PATH), &SsoRequest { settings, secret }, change.dry_run).await?;
    if !change.dry_run {
        message::done(&invitation(&client.get::<SsoView>(PATH).await?));
    }
    Ok(code)
}

fn invitation(SsoView { address, fingerprint, .. }: &SsoView) -> String {
    format!("people sign in with: roost context login {address} --fingerprint {fingerprint}")
}
