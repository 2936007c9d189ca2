//! The operation that makes a database's replica its primary, and the check that doing so loses no transactions.
//!
//! Only the last step changes the cluster, in one commit, so there is nothing to undo. A synchronous replica takes over in a single
//! step of its own, which `failover` has.

use super::{Databases, db_ref, find_db};
use crate::{
    infrastructure::agents::with_server_name,
    managed::managed_services,
    state::records::{self, promotion::Promotion},
};
use admit::Actor;
use api::{
    ClusterState, Error, Kind, Name, Result,
    cluster::event::EventReason,
    operation::{OperationKind, OperationProgress, OperationResult},
    path,
    resource::{self, Db, Record, db::DATA},
    view::ChangeSummary,
};
use operation::{Context, Procedure, Start};
use plan::backup::lineage::PromotionResult;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::{
    io::{self, AsyncReadExt as _},
    time::timeout,
};

/// The time allowed for the replica to apply the transactions that it has received and to be compared with the primary. Clients
/// time out after five minutes.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum size of the archive with a primary's log position, in bytes. PostgreSQL's control file has 8 KiB.
const POSITION_MAX: u64 = 1 << 20;

/// The steps of a promotion.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// The replica applies the transactions that it has received, however long that takes.
    CatchUp,
    /// The replica is compared with the stopped primary.
    Compare,
    /// The instance's record names the replica's server as that of the primary.
    Switch,
    /// The primary is fenced, and its synchronous replica is promoted.
    TakeOver,
}

/// The stored data of a promotion.
#[derive(Clone, Serialize, Deserialize)]
pub struct Data {
    pub(super) name: Name,
    /// The replica's server.
    pub(super) to: Name,
    /// The generation of the instance's record at the request. Any later change fails the promotion.
    generation: u64,
    force: bool,
    /// The state in which the replica was compared.
    pub(super) compared: Option<Promotion>,
    pub(super) is_switched: bool,
    /// Whether the replica is synchronous. The instance then gets a new replica by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_takeover: bool,
}

impl Data {
    fn new(record: &Record, to: &Name, force: bool) -> Self {
        let (name, to, generation) = (record.name.clone(), to.clone(), record.generation);
        Self { name, to, generation, force, compared: None, is_switched: false, is_takeover: false }
    }

    pub(super) fn of_takeover(record: &Record, to: &Name) -> Self {
        Self { is_takeover: true, ..Self::new(record, to, false) }
    }
}

impl Databases {
    /// Starts to promote an instance's replica. With `force`, the replica may lack transactions of the stopped primary. The first
    /// line of the summary is the action, and the others say what may be lost.
    pub async fn promote(&self, actor: &Actor, name: &Name, force: bool, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        let state = self.cluster.state_with_liveness().await;
        let current = records::find(&state, resource::Kind::Db, name)?;
        let replica = find_db(&state, name)?.replica.clone();
        let to = replica.ok_or_else(|| Error::conflict(format!("{name} has no replica to promote")))?;
        let action = format!("promote the replica of {name} on {to}");
        let data = Data::new(&current, &to, force);
        // A real promotion compares the replica later, once it has caught up.
        let promotion = self.compare(&data, dry_run && !force).await?;
        let lag = self.managed.chain(&state, &current, None).await.lag.map_or("unknown".to_owned(), |lag| lag.to_string());
        let (to, from) = (&data.to, &promotion.from);
        let lag = format!("replica on {to}: lag {lag} behind what it has received. It lacks any changes that {from} never sent");
        let started = self.cluster.transact(actor, dry_run, |txn| {
            self.promoted_record(&txn.state(), &data)?;
            txn.notes([action.as_str().into(), lag.as_str().into()].into_iter().chain(promotion.warning()));
            let steps = vec![Step::CatchUp, Step::Compare, Step::Switch];
            let start = Start { target: db_ref(name), description: action.clone(), steps, data: data.clone(), secret: None };
            operation::start::<Promoting>(txn, start).map(drop)
        });
        started.await
    }

    /// Returns the admitted record of the instance after its promotion.
    fn promoted_record(&self, state: &ClusterState, data: &Data) -> Result<Record> {
        let name = &data.name;
        let spec = Db { server: data.to.clone(), replica: None, stopped: false, ..find_db(state, name)?.clone() };
        let before = state.records.get(resource::Kind::Db, name).map(AsRef::as_ref);
        records::admit_record(&self.cluster, state, records::next_version(before, name, spec.into(), Some(data.generation))?)
    }

    /// Checks that the promotion is admitted now and, with `transactions`, that it loses none.
    async fn compare(&self, data: &Data, transactions: bool) -> Result<Promotion> {
        let (name, state) = (&data.name, self.cluster.state_with_liveness().await);
        let record = self.promoted_record(&state, data)?;
        self.require_lease_ended(&state, name)?;
        self.managed.check_with_servers(&state, &record).await?;
        let promotion = Promotion::detect(&state, &record);
        let promotion = promotion.ok_or_else(|| Error::conflict(format!("{name} has no replica to promote")))?;
        if transactions {
            self.check_promotion(name, &promotion).await?;
        }
        Ok(promotion)
    }

    async fn catch_up(&self, name: &Name) -> Result<()> {
        let stream = self.open_script(&replica_name(name)?, &["catch_up"]).await?;
        let applied = wire::framing::exec::run(stream, io::empty(), io::sink()).await?;
        applied.success_or(Error::failed("the replica cannot apply what it has received"))
    }

    /// Refuses a replica that has not applied what it received, or that lacks transactions of the stopped primary.
    pub(crate) async fn check_promotion(&self, name: &Name, promotion: &Promotion) -> Result<()> {
        let checks = async {
            self.catch_up(name).await?;
            if promotion.is_lost { Ok(()) } else { self.check_level(name, promotion).await }
        };
        timeout(CHECK_TIMEOUT, checks).await.unwrap_or_else(|_| {
            let error =
                Error::conflict(format!("the replica of {name} is still applying what it has received, so nothing was changed"));
            Err(error.hint("repeat the command"))
        })
    }

    /// Refuses a replica that lacks transactions of the stopped primary. It must have applied what it received.
    pub(super) async fn check_level(&self, name: &Name, promotion: &Promotion) -> Result<()> {
        let (replica, position) = (replica_name(name)?, self.primary_position(name, promotion).await?);
        self.managed.run(&replica, "is_level", &position).await?.0.success_or(replica_behind_error(name))
    }

    /// Downloads the file in which the stopped primary recorded its last transaction, as an archive.
    async fn primary_position(&self, name: &Name, promotion: &Promotion) -> Result<Vec<u8>> {
        let file = programs::database::position_file(promotion.engine);
        let (state, from) = (self.cluster.state(), &promotion.from);
        let url = format!("{}/{}/archive?path={DATA}/{file}", path::INSTANCES, managed_services::placement(&state, name)?.id);
        let download = self.agents.of(&state, from)?.download(&url).await;
        let download = download.map_err(|error| {
            if error.kind == Kind::NotFound { replica_behind_error(name) } else { with_server_name(from, error) }
        })?;
        let mut archive = Vec::new();
        let read = download.take(POSITION_MAX).read_to_end(&mut archive).await;
        read.map_err(|error| Error::unreachable(format!("the position of {name} cannot be read from {from}: {error}")))?;
        Ok(archive)
    }
}

fn replica_behind_error(name: &Name) -> Error {
    let error = format!("the replica of {name} lacks the primary's last transactions, or the primary did not stop cleanly");
    Error::conflict(error).hint(format!(
        "let it catch up and stop the primary again, or accept the loss with --force (in the API, force=true): \
         roost db start {name}"
    ))
}

pub(super) fn replica_name(name: &Name) -> Result<Name> {
    format!("{name}-replica").parse()
}

/// The procedure of [`OperationKind::DbPromotion`].
pub struct Promoting(pub Databases);

impl Promoting {
    async fn switch(&self, ctx: &Context<Data>) -> Result<()> {
        let switched = ctx.transact(|txn, data| {
            if data.is_switched {
                return Ok(());
            }
            let state = txn.state();
            let record = self.0.promoted_record(&state, data)?;
            records::promotion::require_checked(&state, &record, data.compared.as_ref())?;
            txn.event(db_ref(&data.name), EventReason::Changed, "made or changed");
            data.is_switched = true;
            txn.put(&record)
        });
        switched.await
    }
}

impl Procedure for Promoting {
    const KIND: OperationKind = OperationKind::DbPromotion;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let data = ctx.data()?;
        match step {
            Step::CatchUp => {
                ctx.progress(OperationProgress::message("the replica applies what it has received"));
                self.0.catch_up(&data.name).await
            }
            Step::Compare => {
                let promotion = self.0.compare(&data, !data.force).await?;
                ctx.update(|data| data.compared = Some(promotion.clone())).await
            }
            Step::Switch => self.switch(ctx).await,
            Step::TakeOver => self.0.take_over(ctx).await,
        }
    }

    async fn undo(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        if matches!(step, Step::TakeOver) { self.0.resume_primary(ctx).await } else { Ok(()) }
    }

    fn on_cancel(_: &mut cluster::Transaction, _: Step, data: &Data) -> Result<()> {
        if data.is_switched {
            Err(Error::conflict(format!("the primary of {} is on {} already", data.name, data.to)))
        } else {
            Ok(())
        }
    }

    fn is_irreversible(step: Step) -> bool {
        matches!(step, Step::Switch)
    }

    fn result(data: &Data) -> OperationResult {
        if !data.is_switched {
            return OperationResult::default();
        }
        // Backups read the value, to know whether the new primary continues the data of their last restore point.
        let result =
            data.compared.as_ref().map(|it| PromotionResult { from: it.from.clone(), lossless: !data.force && !it.is_lost });
        let rest = if data.is_takeover { "" } else { ", and it has no replica" };
        OperationResult {
            summary: vec![format!("the primary of {} is on {}{rest}", data.name, data.to)],
            warnings: data.compared.iter().filter_map(Promotion::warning).map(|line| line.to_string()).collect(),
            value: result.and_then(|result| api::json::to_value(result).ok()),
        }
    }
}
