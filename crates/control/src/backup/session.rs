//! The manager's end of a session with one agent. Dropping it interrupts the work there.

use super::Job;
use crate::{admit, agents::explain, proxy};
use api::{
    Error, Name, Result, Span,
    backup::{
        Saved,
        session::{Access, Order, PATH, Reply, Task},
    },
};
use serde::de::DeserializeOwned;
use wire::dialogue::{self, Incoming, Outgoing};

/// Longest wait for a repository to open. A hung mount is noticed here, before any container is touched.
const OPENING: Span = Span::seconds(120);

pub struct Session<'a> {
    pub job: &'a Job,
    pub server: Name,
    replies: Incoming,
    orders: Outgoing,
}

impl<'a> Session<'a> {
    pub async fn open(job: &'a Job, server: &Name) -> Result<Self> {
        Self::with(job, server, &job.current()?.access()?).await
    }

    pub async fn with(job: &'a Job, server: &Name, access: &Access) -> Result<Self> {
        let snapshot = job.snapshot();
        admit::container::present(&snapshot, server)?;
        let stream = proxy::agent(&job.control, &snapshot, server)?.upgrade(PATH, access).await;
        let (replies, orders) = dialogue::over(stream.map_err(|error| explain(server, error))?);
        Ok(Self { job, server: server.clone(), replies, orders })
    }

    /// Errors name the server.
    pub async fn order<T: DeserializeOwned>(&mut self, order: Order) -> Result<T> {
        let answer = self.exchange(&order).await;
        answer.map_err(|error| Error { message: format!("on {}: {}", self.server, error.message), ..error })
    }

    async fn exchange<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T> {
        self.orders.send(order).await?;
        loop {
            match self.replies.receive().await? {
                Reply::Progress(text) => self.say(&text),
                Reply::Done(result) => return serde_json::from_value(result?).map_err(|error| Error::failed(error.to_string())),
            }
        }
    }

    pub fn say(&self, activity: &str) {
        self.job.say(format!("{}: {activity}", self.server));
    }

    pub async fn task<T: DeserializeOwned>(&mut self, task: Task) -> Result<T> {
        self.order(Order::Task(task)).await
    }

    /// A task that moves no data.
    pub async fn promptly<T: DeserializeOwned>(&mut self, task: Task) -> Result<T> {
        let answer = tokio::time::timeout(OPENING.duration(), self.task(task)).await;
        answer.map_err(|_| Error::failed(format!("on {}: {} did not answer within {OPENING}", self.server, self.job.spec.to)))?
    }

    pub async fn list(&mut self) -> Result<Vec<Saved>> {
        self.promptly(Task::List).await
    }

    /// Waits until the agent has removed the scratch directory, because the next step needs its room.
    pub async fn close(mut self) {
        self.orders.close().await;
        let _ = self.replies.receive::<Reply>().await;
    }
}
