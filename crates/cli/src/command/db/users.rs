//! Who may use a database instance: users, their passwords, and the addresses they connect from.

use super::{
    data::{self, Database},
    db_ref,
};
use crate::{command::image, managed_service, output::message, parser::flags::DryRunArgs, resource};
use api::{
    Error, Name, Result,
    cluster::app::AppRecord,
    resource::{Db, Kind, Resource as _, db::Account},
};
use clap::{Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Give a user all rights in a database. The user and the database are made if they are new
    ///
    /// Example: roost db grant mysql1 shop shop
    ///
    /// Example: roost db grant postgresql1 synapse synapse --locale C
    Grant {
        #[command(flatten)]
        who: UserArgs,
        /// The database
        database: String,
        #[command(flatten)]
        password: PasswordArgs,
        /// How a new database sorts and compares text: a locale of PostgreSQL such as C or de-DE, or a collation of MariaDB
        #[arg(long, visible_alias = "collation")]
        locale: Option<String>,
        /// The encoding of a new database, such as LATIN1. Default: UTF-8
        #[arg(long, visible_alias = "charset")]
        encoding: Option<String>,
    },
    /// Take a user's rights in one database, or remove the user. The data stays
    ///
    /// Example: roost db revoke mysql1 shop
    Revoke {
        #[command(flatten)]
        who: UserArgs,
        /// The database. Default: remove the user
        database: Option<String>,
    },
    /// Give a user a new password
    ///
    /// Example: roost db password mysql1 shop
    Password {
        #[command(flatten)]
        who: UserArgs,
        #[command(flatten)]
        password: PasswordArgs,
    },
    Allow(super::clients::AllowArgs),
}

#[derive(Args)]
pub struct UserArgs {
    /// The instance
    name: Name,
    /// The user
    user: String,
    #[command(flatten)]
    change: DryRunArgs,
}

#[derive(Args)]
pub struct PasswordArgs {
    /// The user's password; - reads it from standard input, where other users of this machine cannot see it. Default: a generated one
    #[arg(short, long, allow_hyphen_values = true)]
    password: Option<String>,
}

impl PasswordArgs {
    /// An account with this password, and no rights.
    pub async fn account(&self, user: &str) -> Result<Account> {
        let password = match self.password.as_deref() {
            Some("-") => managed_service::secret(image::read_password(user).await?),
            Some(password) => managed_service::secret(password),
            None => managed_service::generate_password(),
        };
        Ok(Account { password, unseen: self.password.is_none(), ..Account::default() })
    }
}

/// Runs a command about users.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Grant { who, database, password, locale, encoding } => {
            let new = password.account(&who.user).await?;
            if locale.is_some() || encoding.is_some() {
                let locale = sqldump::Locale { name: locale.as_deref(), encoding: encoding.as_deref() };
                who.create_database(client, &database, &new, &locale).await?;
            }
            who.edit(client, |spec| who.grant(spec, &database, &new)).await
        }
        Command::Revoke { who, database } => who.edit(client, |spec| who.revoke(spec, database.as_deref())).await,
        Command::Password { who, password } => {
            let new = password.account(&who.user).await?;
            let set =
                |spec: &mut Db| who.account(spec).map(|own| (own.password, own.unseen) = (new.password.clone(), new.unseen));
            let code = who.edit(client, set).await?;
            who.warn_about_apps(client).await.map(|()| code)
        }
        Command::Allow(args) => super::clients::allow(client, &args).await,
    }
}

impl UserArgs {
    async fn edit(&self, client: &Client, edit: impl Fn(&mut Db) -> Result<()>) -> Result<u8> {
        let code = managed_service::edit(client, db_ref(&self.name), edit, &self.change).await?;
        print_password_hint(client, &self.name).await.map(|()| code)
    }

    /// Creates a database with a locale of its own, before the grant that takes it over.
    async fn create_database(&self, client: &Client, name: &str, new: &Account, locale: &sqldump::Locale<'_>) -> Result<()> {
        let (_, mut spec): (_, Db) = resource::get(client, Kind::Db, &self.name).await?;
        data::require_running(&self.name, &spec)?;
        self.grant(&mut spec, name, new)?;
        api::spec::validate::check(spec.validate())?;
        let database = Database { client, instance: &self.name, engine: spec.engine, name: name.to_owned() };
        match locale.create_database(spec.engine, name, &database.facts().await?)? {
            Some(statement) if !self.change.dry_run => {
                database.query(&statement, &format!("{name} cannot be created")).await.map(drop)
            }
            _ => Ok(()),
        }
    }

    /// An app has its database's password in its environment, which does not change while its container exists.
    async fn warn_about_apps(&self, client: &Client) -> Result<()> {
        let apps: Vec<AppRecord> = client.get(api::path::APPS).await?;
        for AppRecord { name, app, .. } in apps.iter().filter(|app| app.parts.iter().any(|part| part.container == self.name)) {
            message::note(&format!(
                "warning: app {name} keeps the old password. If it connects as {}, remove its container and get it again with the \
                 new password as a setting; see: roost apps show {app}",
                self.user
            ));
        }
        Ok(())
    }

    fn account<'a>(&self, spec: &'a mut Db) -> Result<&'a mut Account> {
        spec.users.get_mut(&self.user).ok_or_else(|| Error::not_found(format!("{} has no user {}", self.name, self.user)))
    }

    /// A user who is there keeps the password, unless one is given.
    fn grant(&self, spec: &mut Db, database: &str, new: &Account) -> Result<()> {
        let own = spec.users.entry(self.user.clone()).or_insert_with(|| new.clone());
        if !new.unseen {
            (own.password, own.unseen) = (new.password.clone(), false);
        }
        own.databases.insert(database.to_owned());
        spec.databases.insert(database.to_owned());
        Ok(())
    }

    fn revoke(&self, spec: &mut Db, database: Option<&str>) -> Result<()> {
        let own = self.account(spec)?;
        match database {
            Some(database) if !own.databases.remove(database) => {
                return Err(Error::not_found(format!("{} has no rights in {database}", self.user)));
            }
            Some(_) => {}
            None => drop(spec.users.remove(&self.user)),
        }
        Ok(())
    }
}

/// Says how generated passwords are shown, if any waits for that.
pub async fn print_password_hint(client: &Client, name: &Name) -> Result<()> {
    let (_, spec): (_, Db) = resource::get(client, Kind::Db, name).await?;
    let unseen: Vec<&str> = spec.users.iter().filter(|(_, own)| own.unseen).map(|(user, _)| user.as_str()).collect();
    if !unseen.is_empty() {
        message::note(&format!("  the password of {} is shown once by: roost db show {name} --password", unseen.join(", ")));
    }
    Ok(())
}
