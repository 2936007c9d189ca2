//! Asks the managers which of them leads. Each address has at most one open question, and none waits for another.

use super::{
    location::{ACK_TIMEOUT, ManagerLocation, Mode},
    rules,
};
use base::{env, supervise::Scope};
use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use model::{
    Error, Result,
    cluster::managers::{Leadership, MAX_MEMBERS},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep_until;
use wire::client::Client;

/// How often the agent of a manager looks for a leader with a higher epoch.
const VERIFY_PERIOD: Duration = Duration::from_secs(2);
/// The most addresses in one round: the listed managers, a leader that each of them names, and a few more.
const ROUND_MAX: usize = 3 * MAX_MEMBERS;

/// A callback that stores the leader's address for the next agent process. It may block.
pub type OnManagerMoved = Arc<dyn Fn(SocketAddr) -> Result<()> + Send + Sync>;

type Question = BoxFuture<'static, (SocketAddr, Result<Leadership>)>;

/// The task that moves a [`ManagerLocation`] to the leader.
pub struct Search {
    location: Arc<ManagerLocation>,
    follow: OnManagerMoved,
    scope: Scope,
    questions: FuturesUnordered<Question>,
    candidates: BTreeMap<SocketAddr, Candidate>,
    /// The addresses of the current round. Two managers that name each other are therefore asked only once in it.
    asked: BTreeSet<SocketAddr>,
}

#[derive(Default)]
struct Candidate {
    /// Keeps the connection between rounds, because a handshake costs a manager much more than an answer.
    client: Option<Client>,
    is_pending: bool,
    /// Whether another manager has named this one as the leader. Its key may then be newer than the agent's assignment.
    is_named: bool,
}

impl Search {
    /// Creates the task. Stopping `scope` must restart the agent.
    pub fn new(location: Arc<ManagerLocation>, follow: OnManagerMoved, scope: Scope) -> Self {
        Self { location, follow, scope, questions: FuturesUnordered::new(), candidates: BTreeMap::new(), asked: BTreeSet::new() }
    }

    /// Runs until shutdown.
    pub async fn run(mut self) -> Result<(), String> {
        let location = Arc::clone(&self.location);
        let (mut mode, mut since, mut due) = (Mode::Single, env::timer(), env::timer());
        loop {
            let (current, now) = (location.mode(), env::timer());
            if current != mode {
                (mode, since, due) = (current, now, now + location.stagger());
                location.forget_answers();
            }
            let has_rounds = matches!(mode, Mode::Searching | Mode::Verifying);
            let mut round = location.take_requested();
            if !has_rounds {
                self.candidates.retain(|_, candidate| candidate.is_pending);
            } else if now >= due {
                round.extend(location.candidates());
                due = match mode {
                    Mode::Searching => now + rules::pause(location.spread(), now - since, env::seed()),
                    _ => env::next_tick(VERIFY_PERIOD),
                };
            }
            self.start_round(round).map_err(|error| error.message)?;
            let (address, answer) = tokio::select! {
                biased;
                Some(answered) = self.questions.next() => answered,
                () = location.changed.notified() => continue,
                () = sleep_until(due), if has_rounds => continue,
                () = location.acks.wait_for_silence(ACK_TIMEOUT), if matches!(mode, Mode::Following | Mode::Verifying) => continue,
            };
            self.handle_answer(address, answer).await.map_err(|error| error.message)?;
        }
    }

    fn start_round(&mut self, addresses: BTreeSet<SocketAddr>) -> Result<()> {
        if !addresses.is_empty() {
            self.asked.clear();
        }
        addresses.into_iter().try_for_each(|address| self.ask(address))
    }

    fn ask(&mut self, address: SocketAddr) -> Result<()> {
        let candidate = self.candidates.entry(address).or_default();
        if candidate.is_pending || self.asked.len() >= ROUND_MAX || !self.asked.insert(address) {
            return Ok(());
        }
        let client = match candidate.client.take() {
            Some(client) => client,
            None => self.location.question_client(address, candidate.is_named || address == self.location.link().address)?,
        };
        (candidate.client, candidate.is_pending) = (Some(client.clone()), true);
        let location = Arc::clone(&self.location);
        self.questions.push(Box::pin(async move { (address, location.ask(address, &client).await) }));
        Ok(())
    }

    async fn handle_answer(&mut self, address: SocketAddr, answer: Result<Leadership>) -> Result<()> {
        let candidate = self.candidates.entry(address).or_default();
        candidate.is_pending = false;
        if answer.is_err() {
            // The next client checks the manager's key against what is known by then.
            candidate.client = None;
        }
        let has_moved = self.location.record_answer(address, answer.as_ref().ok())?;
        match answer {
            Ok(Leadership { server, .. }) if has_moved => {
                tracing::info!(%server, %address, "this server follows another manager");
                if server != self.location.server {
                    save(Arc::clone(&self.follow), address).await;
                }
            }
            Ok(Leadership { epoch: None, leader: Some(leader), .. }) => {
                let named = self.location.address_of(&leader);
                self.candidates.entry(named).or_default().is_named = true;
                self.ask(named)?;
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%address, %error, "a manager did not say whether it leads");
                if self.is_moved_older_manager(address, &error) && save(Arc::clone(&self.follow), address).await {
                    tracing::warn!(%address, "the manager has moved: this process restarts");
                    self.scope.stop();
                }
            }
        }
        Ok(())
    }

    /// Whether a failed question went to a single manager that has announced a new address, and whose release has no elections.
    fn is_moved_older_manager(&self, address: SocketAddr, error: &Error) -> bool {
        let is_named = self.candidates.get(&address).is_some_and(|candidate| candidate.is_named);
        let is_announced = !is_named && !self.location.candidates().contains(&address);
        is_announced && rules::is_unsupported(error.kind) && !self.location.has_several() && !self.location.has_session()
    }
}

/// Stores the leader's address, and returns whether that succeeded. A full disk must not keep this process from its leader.
async fn save(follow: OnManagerMoved, address: SocketAddr) -> bool {
    let saved = Scope::blocking(move || follow(address)).await.unwrap_or_else(|panic| Err(Error::failed(panic)));
    saved.inspect_err(|error| tracing::warn!(%address, %error, "cannot save the manager's address")).is_ok()
}
