//! Sends the dump of a database to a server's trash, and creates a deleted database again from such a dump.

use super::{BUFFER_BYTES, Databases, RestoreOptions, db_ref, find_db, readiness::InstanceRef, require_running};
use crate::{infrastructure::agents::with_server_name, state::records};
use admit::{Actor, access::Protected};
use api::{
    Error, Name, Result,
    cluster::event::EventReason,
    path::segment,
    readiness::Needed,
    resource::{Db, Kind, db::Engine},
    trash::{DefinitionKey, PATH},
    view::{ChangeSummary, SummaryLine},
};
use cluster::Transaction;
use futures_util::{StreamExt as _, stream};
use plan::storage::trash::new_definition;
use std::{sync::Arc, time::Duration};
use tokio::{
    io,
    sync::{Notify, oneshot},
    time::timeout,
};
use tokio_util::io::{ReaderStream, StreamReader};

/// The longest wait for the engine to say whether it has a database.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time for which a dump may produce nothing. A session that has locked a table would otherwise hold it up for ever.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// A deleted database whose dump is in the trash.
pub struct DeletedDatabase<'a> {
    /// The id of the entry.
    pub entry: &'a str,
    /// The server that has the entry.
    pub server: &'a Name,
    pub instance: Name,
    pub old_name: &'a str,
    pub new_name: &'a str,
    /// The instance's spec before the deletion, if the store has it.
    pub before: Option<&'a Db>,
}

impl DeletedDatabase<'_> {
    fn name_taken(&self) -> Error {
        Error::conflict(format!("{} has a database {} already", self.instance, self.new_name))
            .hint(format!("choose another name: roost trash restore {} --as NAME", self.entry))
    }
}

impl Databases {
    /// Puts a dump into the trash as the entry `id`, with the spec that has the users' rights. It replaces an entry with that id.
    pub(super) async fn keep_dump(&self, instance: &InstanceRef, database: &str, id: &str) -> Result<()> {
        let server = self.dump_to_trash(instance, database, id).await?;
        let define = |txn: &mut Transaction| {
            let state = txn.state();
            let mut definition = new_definition(&state, &format!("{}/{database}", instance.name), txn.now());
            definition.server = Some(server.clone());
            definition.passwords.database = Some(Box::new(records::find(&state, Kind::Db, &instance.name)?.without_history()));
            txn.put_at(DefinitionKey::Entry(id).key(), &definition)
        };
        self.cluster.transact(&Actor::system("trash"), false, define).await.map(drop)
    }

    /// Stores a dump as the entry `id` on the primary's server, and returns that server. An incomplete dump leaves no entry.
    async fn dump_to_trash(&self, instance: &InstanceRef, database: &str, id: &str) -> Result<Name> {
        let state = self.cluster.state();
        let server = &instance.spec(&state)?.server;
        let (agent, script) = (self.agents.of(&state, server)?, self.open_script(&instance.name, &["dump", database]).await?);
        let ((reader, writer), (succeeded, success)) = (io::duplex(BUFFER_BYTES), oneshot::channel::<()>());
        // The upload ends with an error unless the dump's program has succeeded.
        let end = stream::once(success).filter_map(|ended| std::future::ready(ended.err().map(io::Error::other).map(Err)));
        let progress = Arc::new(Notify::new());
        let signal = progress.clone();
        let chunks = ReaderStream::with_capacity(reader, BUFFER_BYTES).inspect(move |_| signal.notify_one());
        let content = StreamReader::new(chunks.chain(end).boxed());
        let dumping = async {
            wire::framing::exec::run(script, io::empty(), writer).await?.success_or(Error::failed("the dump has failed"))?;
            let _ = succeeded.send(());
            Ok::<(), Error>(())
        };
        let url = format!("{PATH}:dump?id={id}&name={}", segment(&format!("{}/{database}", instance.name)));
        let storing = async { agent.put_stream(&url, content).await.map_err(|error| with_server_name(server, error)) };
        let stalled = async { while timeout(STALL_TIMEOUT, progress.notified()).await.is_ok() {} };
        tokio::select! {
            biased;
            ended = futures_util::future::try_join(storing, dumping) => ended.map(|_| server.clone()),
            () = stalled => Err(Error::failed(format!(
                "the dump has produced nothing for {} s, probably because a session has locked a table",
                STALL_TIMEOUT.as_secs()
            ))),
        }
    }

    /// Creates a deleted database with its users' rights, and loads its dump. Fails if the instance has a database of that name.
    pub(crate) async fn recreate(&self, actor: &Actor, deleted: &DeletedDatabase<'_>, dry_run: bool) -> Result<ChangeSummary> {
        let DeletedDatabase { entry, server, instance, new_name, .. } = deleted;
        // This validates the database's name, which goes into SQL.
        let (_, planned) = self.cluster.transact_with(actor, true, |txn| self.stage_recreation(txn, deleted)).await?;
        self.check_absent_in_engine(deleted).await?;
        if dry_run {
            return Ok(planned);
        }
        // The agent opens the file now, so the dump stays readable even if its entry expires meanwhile.
        let dump = self.agents.of(&self.cluster.state(), server)?.download(&format!("{PATH}:dump?id={}", segment(entry))).await;
        let dump = ReaderStream::with_capacity(dump.map_err(|error| with_server_name(server, error))?, BUFFER_BYTES).boxed();
        let (target, mut summary) = self.cluster.transact_with(actor, false, |txn| self.stage_recreation(txn, deleted)).await?;
        let loading = async {
            self.wait_until_applied(&target, Needed::Access).await?;
            let options = RestoreOptions { database: Some((*new_name).to_owned()), ..RestoreOptions::default() };
            let (operation, _updates) = self.restore(&actor.without_trash(), instance, options, dump).await?;
            self.operations.outcome(&operation).await
        };
        let loaded = loading.await.map_err(|error| {
            Error { kind: api::Kind::Failed, ..error }
                .detail(format!("{new_name} was created and may be empty, and its dump stays in the trash"))
                .hint(format!("to try again: roost db drop {instance} {new_name}; roost trash restore {entry}"))
        })?;
        summary.summary.extend(loaded.summary);
        summary.extend(loaded.warnings.into_iter().map(SummaryLine::warning));
        Ok(summary)
    }

    /// Stages the empty database. A user that has been removed since the deletion does not come back.
    fn stage_recreation(&self, txn: &mut Transaction, deleted: &DeletedDatabase<'_>) -> Result<InstanceRef> {
        let (state, instance, database) = (txn.state(), &deleted.instance, deleted.new_name);
        let mut db = find_db(&state, instance).map_err(|error| error.hint("restore or add the instance first"))?.clone();
        Protected::from_actor(&state, txn.actor(), instance.project()).check_database(&state, instance)?;
        require_running(instance, &db)?;
        if let Some(before) = deleted.before.filter(|before| before.engine != db.engine) {
            return Err(Error::conflict(format!("the dump needs {}, which {instance} no longer runs", before.engine.as_str())));
        }
        if !db.databases.insert(database.to_owned()) {
            return Err(deleted.name_taken());
        }
        txn.note(format!("restore database {database} of {instance} from the trash"));
        let earlier = deleted.before.into_iter().flat_map(|before| &before.users);
        for (user, _) in earlier.filter(|(_, account)| account.databases.contains(deleted.old_name)) {
            if let Some(account) = db.users.get_mut(user) {
                account.databases.insert(database.to_owned());
            } else {
                txn.warn(format!("its user {user} no longer exists; to add it: roost db grant {instance} {user} {database}"));
            }
        }
        txn.event(db_ref(instance), EventReason::Changed, format!("{database} created for a dump from the trash"));
        records::stage_upsert(txn, &self.cluster, instance, db.into())?;
        InstanceRef::find(&state, instance)
    }

    /// Fails if the engine has the database. One that has left the spec, or was created in a shell, has data too.
    async fn check_absent_in_engine(&self, deleted: &DeletedDatabase<'_>) -> Result<()> {
        let DeletedDatabase { instance, new_name, .. } = deleted;
        let engine = find_db(&self.cluster.state(), instance)?.engine;
        let sql = match engine {
            Engine::Mysql => format!("SELECT 1 FROM information_schema.schemata WHERE schema_name = '{new_name}';"),
            Engine::Postgresql => format!("SELECT 1 FROM pg_database WHERE datname = '{new_name}';"),
        };
        let silent = || Error::failed(format!("{instance} does not answer"));
        let rows = timeout(QUERY_TIMEOUT, self.query(instance, engine, &sql, silent())).await.map_err(|_| silent())??;
        if rows.trim().is_empty() { Ok(()) } else { Err(deleted.name_taken()) }
    }
}
