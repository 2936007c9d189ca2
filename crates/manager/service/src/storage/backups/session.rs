//! The manager's end of a backup session with one agent. Dropping the session interrupts the work on that agent.

use super::BackupContext;
use crate::infrastructure::agents::with_server_name;
use api::{
    Error, Name, Result, Span,
    backup::{
        ResticSnapshot, Subject,
        session::{Access, Order, PATH, Reply, Task},
    },
};
use serde::de::DeserializeOwned;
use wire::framing::json_channel::{self, Incoming, Outgoing};

/// The longest wait for a repository to open. A hung mount is noticed here, before any container is touched.
const OPEN_TIMEOUT: Span = Span::seconds(120);

pub struct Session {
    pub job: BackupContext,
    pub server: Name,
    replies: Incoming,
    orders: Outgoing,
}

/// Whether this passphrase opens a backup of the whole cluster, which contains its keys.
fn opens_cluster_backup(job: &BackupContext, access: &Access) -> bool {
    let state = job.cluster_state();
    let all = state.records.of_kind(api::resource::Kind::Backup).filter_map(|record| job.backups.context_of(record));
    let mut whole = all.filter(|other| other.spec.subject == Subject::Cluster);
    job.spec.subject == Subject::Cluster
        || whole.any(|other| other.access().is_ok_and(|known| known.passphrase == access.passphrase))
}

impl Session {
    pub async fn open(job: &BackupContext, server: &Name) -> Result<Self> {
        Self::open_with_access(job, server, &job.reload()?.access()?).await
    }

    pub async fn open_with_access(job: &BackupContext, server: &Name, access: &Access) -> Result<Self> {
        let state = job.cluster_state();
        admit::container::check_server_alive(&state, server)?;
        if state.servers.get(server).is_some_and(|spec| spec.worker) && opens_cluster_backup(job, access) {
            return Err(Error::conflict(format!(
                "server {server} is a worker, and may not have the passphrase of a cluster's backup"
            ))
            .hint("use another server, or a backup with its own repository and passphrase"));
        }
        let stream = job.backups.agents.of(&state, server)?.upgrade(PATH, access).await;
        let (replies, orders) = json_channel::split(stream.map_err(|error| with_server_name(server, error))?);
        Ok(Self { job: job.clone(), server: server.clone(), replies, orders })
    }

    /// Sends a command to the agent and waits for its result. Errors name the server.
    pub async fn order<T: DeserializeOwned>(&mut self, order: Order) -> Result<T> {
        let answer = self.exchange(&order).await;
        answer.map_err(|error| Error { message: format!("on {}: {}", self.server, error.message), ..error })
    }

    async fn exchange<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T> {
        self.orders.send(order).await?;
        loop {
            match self.replies.receive().await? {
                Reply::Progress(text) => self.set_activity(&text),
                Reply::Done(result) => return api::json::from_value(result?).map_err(|error| Error::failed(error.to_string())),
            }
        }
    }

    pub fn set_activity(&self, activity: &str) {
        self.job.set_activity(format!("{}: {activity}", self.server));
    }

    pub async fn task<T: DeserializeOwned>(&mut self, task: Task) -> Result<T> {
        let (writers, to) = (&self.job.backups.log_writers, &self.job.spec.to);
        let _alone = if task.is_exclusive() { Some(writers.lock(to).await) } else { None };
        self.order(Order::Task(task)).await
    }

    /// Runs a task that moves no data, with a timeout of [`OPEN_TIMEOUT`].
    pub async fn quick_task<T: DeserializeOwned>(&mut self, task: Task) -> Result<T> {
        let answer = tokio::time::timeout(OPEN_TIMEOUT.duration(), self.task(task)).await;
        answer.map_err(|_| {
            Error::failed(format!("on {}: {} did not answer within {OPEN_TIMEOUT}", self.server, self.job.spec.to))
        })?
    }

    pub async fn list(&mut self) -> Result<Vec<ResticSnapshot>> {
        self.quick_task(Task::List).await
    }

    /// Ends the session and waits until the agent has removed the scratch directory, because the next step needs that disk space.
    pub async fn close(mut self) {
        self.orders.close().await;
        let _ = self.replies.receive::<Reply>().await;
    }
}
