//! `roost db grant`, `revoke` and `password`: the users of a database instance, their privileges and their passwords.

use super::{
    action_path,
    change::{self, Subject},
};
use crate::{
    client::change::print_dry_run, command::image, managed_service, output::message, parser::flags::DryRunArgs, resource,
};
use api::{
    Error, Name, Result,
    resource::{Db, Kind, db::Account},
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Give a user all privileges on a database
    ///
    /// The user and the database are created if they do not exist.
    ///
    /// Example: roost db grant mysql1 shop shop
    ///
    /// Example: roost db grant postgresql1 synapse synapse --locale C
    Grant {
        #[command(flatten)]
        who: UserArgs,
        /// Name of the database
        database: String,
        #[command(flatten)]
        password: PasswordArgs,
        /// How a new database sorts and compares text: a PostgreSQL locale such as C or de-DE, or a MariaDB collation
        #[arg(long, visible_alias = "collation")]
        locale: Option<String>,
        /// Encoding of a new database, such as LATIN1 (default: UTF-8)
        #[arg(long, visible_alias = "charset")]
        encoding: Option<String>,
    },
    /// Revoke a user's privileges on one database, or remove the user
    ///
    /// No data is deleted.
    ///
    /// Example: roost db revoke mysql1 shop
    Revoke {
        #[command(flatten)]
        who: UserArgs,
        /// Name of the database; omit it to remove the user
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
    /// Name of the database instance
    name: Name,
    /// Name of the database user
    user: String,
    #[command(flatten)]
    change: DryRunArgs,
}

#[derive(Args)]
pub struct PasswordArgs {
    /// The user's password, or - to read it from standard input, which hides it from other users of this machine (default:
    /// generated)
    #[arg(short, long, allow_hyphen_values = true)]
    password: Option<String>,
}

impl PasswordArgs {
    /// Returns the password from the flag or from standard input, if one was given.
    async fn read(&self, user: &str) -> Result<Option<String>> {
        match self.password.as_deref() {
            Some("-") => image::read_password(user).await.map(Some),
            other => Ok(other.map(str::to_owned)),
        }
    }

    /// Creates an account without privileges. Without the flag, the manager generates its password.
    pub async fn account(&self, user: &str) -> Result<Account> {
        let password = self.read(user).await?.map(managed_service::secret).unwrap_or_default();
        Ok(Account { password, ..Account::default() })
    }
}

/// Runs `roost db grant`, `revoke`, `password` or `allow`.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Grant { who, database, password, locale, encoding } => {
            let request = serde_json::json!({
                "user": who.user, "database": database, "password": password.read(&who.user).await?,
                "locale": locale, "encoding": encoding,
            });
            who.post(client, "grant", &request).await
        }
        Command::Revoke { who, database } => who.edit(client, |spec| who.revoke(spec, database.as_deref())).await,
        Command::Password { who, password } => {
            let request = serde_json::json!({"user": who.user, "password": password.read(&who.user).await?});
            who.post(client, "set-password", &request).await
        }
        Command::Allow(args) => super::clients::allow(client, &args).await,
    }
}

impl UserArgs {
    async fn edit(&self, client: &Client, edit: impl Fn(&mut Db) -> Result<()>) -> Result<u8> {
        let code = change::edit_access(client, &self.name, edit, &self.change).await?;
        print_password_hint(client, &self.name).await.map(|()| code)
    }

    async fn post(&self, client: &Client, action: &str, request: &serde_json::Value) -> Result<u8> {
        let path = format!("{}?dry_run={}", action_path(&self.name, action), self.change.dry_run);
        let changed: ChangeSummary = client.post(&path, request).await?;
        let code = if self.change.dry_run {
            print_dry_run(&changed)?
        } else {
            message::warnings(&changed);
            change::wait_until_applied(client, &self.name, &changed, Subject::Access).await.map(|_| 0)?
        };
        print_password_hint(client, &self.name).await.map(|()| code)
    }

    fn account<'a>(&self, spec: &'a mut Db) -> Result<&'a mut Account> {
        spec.users.get_mut(&self.user).ok_or_else(|| Error::not_found(format!("{} has no user {}", self.name, self.user)))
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

/// Prints the command that shows generated passwords, if any have not been shown yet.
pub async fn print_password_hint(client: &Client, name: &Name) -> Result<()> {
    let (_, spec): (_, Db) = resource::get(client, Kind::Db, name).await?;
    let unseen: Vec<&str> = spec.users.iter().filter(|(_, own)| own.unseen).map(|(user, _)| user.as_str()).collect();
    password_hints(name, &unseen).iter().for_each(|hint| message::note(hint));
    Ok(())
}

/// Returns, for each user, a hint with the command that shows their new password. With several users, the command includes
/// `--user`, which `db show --password` then requires.
fn password_hints(name: &Name, users: &[&str]) -> Vec<String> {
    let hint = |user: &&str| {
        let choice = if users.len() > 1 { format!(" --user {user}") } else { String::new() };
        format!("  the password of {user} is shown once by: roost db show {name} --password") + &choice
    };
    users.iter().map(hint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_name_the_user_when_several_passwords_are_new() {
        let name = Name::parse("db", "shop").unwrap();
        assert!(password_hints(&name, &["blog"]).concat().ends_with("shop --password"));
        let hints = password_hints(&name, &["blog", "wiki"]);
        assert!(hints[0].ends_with("--password --user blog") && hints[1].ends_with("--password --user wiki"), "{hints:?}");
    }
}
