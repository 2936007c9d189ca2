//! The routes through which the leader makes this server a manager or a witness, and ends that role.

use super::AppState;
use crate::engine::context::AgentContext;
use axum::{
    Extension, Router,
    extract::State,
    routing::{get, post, put},
};
use driver::MemberHost;
use model::{
    Error, Result,
    cluster::managers::{
        history::{HistoryUpdate, MemberRecord},
        host::{HostCheck, HostMember, MemberSetup, Redirects, Retirement},
    },
    path::{MEMBER, MEMBER_CHECK, MEMBER_HISTORY, MEMBER_REDIRECTS, MEMBER_REPAIR},
};
use std::{sync::Arc, time::Duration};
use tokio::sync::{Mutex, oneshot};
use wire::server::{ApiError, Body, Json};

/// How long a change of the member may continue after the agent is told to stop.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(30);

/// This server's member of the store, which the routes take from an extension. Cheap to clone.
#[derive(Clone)]
pub struct Member {
    host: Option<Arc<dyn MemberHost>>,
    /// Whether the server was set up to run a manager when this process started.
    ran_manager: bool,
    /// The epoch of the last change. The lock is held for the whole of a change.
    last_epoch: Arc<Mutex<u64>>,
}

type ApiResult<T> = Result<Json<T>, ApiError>;

impl Member {
    pub fn new(host: Option<Arc<dyn MemberHost>>) -> Self {
        Self { ran_manager: host.as_ref().is_some_and(|host| host.runs_manager()), host, last_epoch: Arc::default() }
    }

    fn host(&self) -> Result<Arc<dyn MemberHost>> {
        self.host.clone().ok_or_else(|| Error::conflict("this server cannot be a manager or a witness"))
    }

    /// Makes a change for the leader of `epoch`. Once the change has begun, it is completed even if the request is dropped.
    async fn change<F>(self, ctx: Arc<AgentContext>, epoch: u64, work: F) -> Result<()>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let (host, ran_manager, scope) = (self.host()?, self.ran_manager, ctx.scope.clone());
        let restarting = || Error::unreachable(format!("the agent of {} is restarting", ctx.server));
        let mut last_epoch = tokio::select! {
            biased;
            () = scope.stopping() => return Err(restarting()),
            guard = Arc::clone(&self.last_epoch).lock_owned() => guard,
        };
        let known = ctx.lock().assignment.as_ref().map_or(0, |assignment| assignment.epoch()).max(*last_epoch);
        if epoch < known {
            return Err(Error::conflict(format!("the leader of epoch {epoch} has been replaced by that of epoch {known}")));
        }
        *last_epoch = epoch;
        let (done, outcome) = oneshot::channel();
        ctx.scope.graceful_job(SHUTDOWN_GRACE, async move {
            let _ = done.send(work.await);
            // A change that failed may have got this far too. The HTTP server sends the response before it stops.
            if host.runs_manager() != ran_manager {
                tracing::info!("the API socket changes its owner: this process restarts");
                scope.stop();
            }
            drop(last_epoch);
        });
        outcome.await.map_err(|_| restarting())?
    }
}

pub(super) fn routes() -> Router<Arc<AgentContext>> {
    Router::new()
        .route(MEMBER, get(show).put(set_up).delete(retire))
        .route(MEMBER_CHECK, post(check))
        .route(MEMBER_HISTORY, post(update_history))
        .route(MEMBER_REDIRECTS, put(redirect))
        .route(MEMBER_REPAIR, post(repair))
}

async fn show(Extension(member): Extension<Member>) -> ApiResult<Option<HostMember>> {
    let Some(host) = member.host else { return Ok(Json(None)) };
    Ok(Json(host.member().await?))
}

async fn set_up(State(ctx): AppState, Extension(member): Extension<Member>, Body(setup): Body<MemberSetup>) -> ApiResult<()> {
    let (host, epoch) = (member.host()?, setup.epoch);
    member.change(ctx, epoch, async move { host.set_up(setup).await }).await.map(Json).map_err(ApiError)
}

async fn retire(State(ctx): AppState, Extension(member): Extension<Member>, Body(order): Body<Retirement>) -> ApiResult<()> {
    let host = member.host()?;
    member.change(ctx, order.epoch, async move { host.retire(order).await }).await.map(Json).map_err(ApiError)
}

async fn check(Extension(member): Extension<Member>, Body(install): Body<bool>) -> ApiResult<HostCheck> {
    let host = member.host()?;
    Ok(Json(host.check(install).await?))
}

async fn update_history(Extension(member): Extension<Member>, Body(update): Body<HistoryUpdate>) -> ApiResult<MemberRecord> {
    let host = member.host()?;
    Ok(Json(host.update_history(update).await?))
}

async fn repair(Extension(member): Extension<Member>) -> ApiResult<()> {
    let host = member.host()?;
    host.repair().await.map(Json).map_err(ApiError)
}

async fn redirect(Extension(member): Extension<Member>, Body(redirects): Body<Redirects>) -> ApiResult<()> {
    let host = member.host()?;
    host.redirect(redirects).await.map(Json).map_err(ApiError)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_bed::TestBed;
    use driver::member_host::Answer;
    use std::sync::atomic::{AtomicBool, Ordering};
    use tokio::{sync::Notify, time::timeout};

    /// A manager that retires once it is told to proceed.
    #[derive(Default)]
    struct SlowHost {
        proceed: Notify,
        retired: AtomicBool,
    }

    impl MemberHost for SlowHost {
        fn check(&self, _: bool) -> Answer<'_, HostCheck> {
            Box::pin(std::future::pending())
        }
        fn member(&self) -> Answer<'_, Option<HostMember>> {
            Box::pin(std::future::pending())
        }
        fn set_up(&self, _: MemberSetup) -> Answer<'_, ()> {
            Box::pin(std::future::pending())
        }
        fn update_history(&self, _: HistoryUpdate) -> Answer<'_, MemberRecord> {
            Box::pin(std::future::pending())
        }
        fn retire(&self, _: Retirement) -> Answer<'_, ()> {
            Box::pin(async {
                self.proceed.notified().await;
                self.retired.store(true, Ordering::Relaxed);
                Ok(())
            })
        }
        fn repair(&self) -> Answer<'_, ()> {
            Box::pin(std::future::pending())
        }
        fn redirect(&self, _: Redirects) -> Answer<'_, ()> {
            Box::pin(std::future::pending())
        }
        fn runs_manager(&self) -> bool {
            !self.retired.load(Ordering::Relaxed)
        }
    }

    #[tokio::test]
    async fn a_former_leader_is_refused_and_a_dropped_request_still_retires_and_restarts() {
        let (bed, host) = (TestBed::new(), Arc::new(SlowHost::default()));
        let agent = bed.agent().await;
        agent.assign(5 << 40, |_| ()).await;
        let member = Member::new(Some(Arc::clone(&host) as Arc<dyn MemberHost>));
        let request = |epoch: u64| {
            let order = Retirement { epoch, leader: ([127, 0, 0, 1], 1).into() };
            retire(State(Arc::clone(&agent.engine.0)), Extension(member.clone()), Body(order))
        };
        assert!(request(4).await.is_err_and(|error| error.0.kind == model::Kind::Conflict));
        assert!(timeout(Duration::from_millis(10), request(5)).await.is_err());
        host.proceed.notify_one();
        timeout(Duration::from_secs(10), agent.scope.stopping()).await.unwrap();
        assert!(!host.runs_manager());
    }
}
