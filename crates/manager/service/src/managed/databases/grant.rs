//! Gives a user all privileges on a database, and creates both if they do not exist. Also changes passwords.

use super::{Databases, db_ref, find_db, require_running, stage_change_operation};
use crate::state::records::{
    self,
    defaults::{PASSWORD, generate, secret},
};
use admit::Actor;
use api::{
    Error, Name, Result,
    cluster::event::EventReason,
    resource::{Db, db::Account},
    view::ChangeSummary,
};
use cluster::Transaction;
use schemars::JsonSchema;
use serde::Deserialize;
use sqldump::Locale;
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for the engine to create a database. Clients time out after five minutes.
const CREATE_TIMEOUT: Duration = Duration::from_secs(120);

/// A request to give a user all privileges on a database.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DbGrantRequest")]
pub struct GrantRequest {
    /// The user, which is created if it does not exist.
    pub user: String,
    /// The database, which is created if it does not exist.
    pub database: String,
    /// The user's password, as plain text. Default: the current one, or a generated one for a new user.
    #[serde(default)]
    pub password: Option<String>,
    /// How a new database sorts and compares text: a PostgreSQL locale or a MariaDB collation. An existing database must have it.
    #[serde(default)]
    pub locale: Option<String>,
    /// The encoding of a new database. An existing database must have it. Default: UTF-8.
    #[serde(default)]
    pub encoding: Option<String>,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

impl GrantRequest {
    fn applied_to(&self, mut db: Db) -> Db {
        let generated = || Account { password: secret(&generate(PASSWORD)), unseen: true, ..Account::default() };
        let account = db.users.entry(self.user.clone()).or_insert_with(generated);
        if let Some(password) = &self.password {
            (account.password, account.unseen) = (secret(password), false);
        }
        account.databases.insert(self.database.clone());
        db.databases.insert(self.database.clone());
        db
    }
}

/// A request to give a user a new password.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DbPasswordRequest")]
pub struct PasswordRequest {
    /// The user, which must exist.
    pub user: String,
    /// The new password, as plain text. Default: a generated one, which can be shown once.
    #[serde(default)]
    pub password: Option<String>,
}

impl Databases {
    /// Stores a grant. The summary names the operation that waits until the instance has applied it.
    ///
    /// A database with a locale or an encoding is created before the commit, because the instance would otherwise create it with
    /// the defaults. If the commit does not follow, that database is empty and has no users, and the same request adopts it.
    pub async fn grant(&self, actor: &Actor, name: &Name, request: &GrantRequest) -> Result<ChangeSummary> {
        self.cluster.wait_for_liveness().await;
        if request.locale.is_some() || request.encoding.is_some() {
            let db = find_db(&self.cluster.state(), name)?.clone();
            require_running(name, &db)?;
            // This validates the database's name, which goes into SQL.
            self.cluster.transact(actor, true, |txn| self.stage_grant(txn, name, request)).await?;
            let created = timeout(CREATE_TIMEOUT, self.create_database(name, &db, request)).await;
            created.map_err(|_| Error::unreachable(format!("{name} does not answer, so nothing was granted")))??;
        }
        self.cluster.transact(actor, request.dry_run, |txn| self.stage_grant(txn, name, request)).await
    }

    /// Stores a user's new password, also in the workloads and secrets that have the old one. The summary names the operation that
    /// waits until the instance has applied it.
    pub async fn set_password(
        &self,
        actor: &Actor,
        name: &Name,
        request: &PasswordRequest,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let PasswordRequest { user, password } = request;
        self.cluster.wait_for_liveness().await;
        let stored = self.cluster.transact(actor, dry_run, |txn| {
            let mut db = find_db(&txn.state(), name)?.clone();
            let account = db.users.get_mut(user).ok_or_else(|| Error::not_found(format!("{name} has no user {user}")))?;
            account.password = secret(&password.clone().unwrap_or_else(|| generate(PASSWORD)));
            account.unseen = password.is_none();
            self.stage_users(txn, name, db)
        });
        stored.await
    }

    fn stage_grant(&self, txn: &mut Transaction, name: &Name, request: &GrantRequest) -> Result<()> {
        let db = request.applied_to(find_db(&txn.state(), name)?.clone());
        self.stage_users(txn, name, db)
    }

    fn stage_users(&self, txn: &mut Transaction, name: &Name, db: Db) -> Result<()> {
        let state = txn.state();
        let before = find_db(&state, name)?;
        let record = records::upserted(&self.cluster, &state, name, db.into())?;
        if records::db_spec(&record) == Some(before) {
            txn.note(format!("db {name} needs no change"));
            return Ok(());
        }
        txn.note(format!("change db {name}"));
        txn.event(db_ref(name), EventReason::Changed, "made or changed");
        txn.put(&record)?;
        if let Some(after) = records::db_spec(&record) {
            self.stage_consumers(txn, name, before, after)?;
        }
        stage_change_operation(txn, name, Some(before))
    }

    /// Creates the requested database unless it exists with this locale. A dry run only checks the locale.
    async fn create_database(&self, name: &Name, db: &Db, request: &GrantRequest) -> Result<()> {
        let database = &request.database;
        let locale = Locale { name: request.locale.as_deref(), encoding: request.encoding.as_deref() };
        match locale.create_database(db.engine, database, &self.facts(name, db.engine, database).await?)? {
            Some(statement) if !request.dry_run => {
                self.query(name, db.engine, &statement, Error::failed(format!("{database} cannot be created"))).await.map(drop)
            }
            _ => Ok(()),
        }
    }
}
