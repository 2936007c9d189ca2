//! Server sessions: what each connected agent is told, whole and numbered, whenever it changes.

use crate::{Control, settled::Cut, world::World};
use api::{Name, assignment::Assignment};
use futures_util::{Stream, stream};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};

/// Changes within this time of the last assignment go out together, so that a burst of reports is not a burst of assignments.
const GATHER: Duration = Duration::from_millis(5);
/// An assignment that its server has not taken after this time, whatever the reason, comes again under a new number.
const REPEAT: Duration = Duration::from_secs(3);
/// An assignment that was taken is repeated after this time. TCP keepalive finds a dead connection long before (`wire::tcp`).
const REPEAT_TAKEN: Duration = Duration::from_secs(120);

struct Session {
    control: Control,
    server: Name,
    worlds: watch::Receiver<World>,
    last: Option<Assignment>,
    /// When the last one is to be repeated.
    due: Instant,
}

/// Assignments for one server, from now on, until its record is gone.
pub fn assignments(control: Control, server: Name) -> impl Stream<Item = Arc<Assignment>> + Send {
    let worlds = control.world.listen();
    let session = Session { control, server, worlds, last: None, due: base::env::timer() };
    stream::unfold(session, |mut session| async move {
        let next = session.next().await?;
        Some((Arc::new(next), session))
    })
}

impl Session {
    async fn next(&mut self) -> Option<Assignment> {
        match self.last {
            Some(_) => tokio::time::sleep(GATHER).await,
            None => self.informed().await,
        }
        loop {
            let world = self.worlds.borrow_and_update().clone();
            let mut fresh = plan::assignment(&world.snapshot, &self.server, &world.names())?;
            match &self.last {
                Some(last) => {
                    fresh.generation = last.generation;
                    if fresh != *last {
                        return Some(self.number(fresh, &world));
                    }
                    self.control.cuts.note(&self.server, Cut { world: world.sequence, generation: last.generation });
                    if base::env::timer() >= self.due {
                        return Some(self.repeat(fresh, &world));
                    }
                }
                None => return Some(self.number(fresh, &world)),
            }
            if let Ok(Err(_)) = tokio::time::timeout_at(self.due, self.worlds.changed()).await {
                return None;
            }
        }
    }

    /// Waits until every server has been heard of, or is not going to be: until then names and routes would lack instances that serve,
    /// and an agent told so would cut connections that work.
    async fn informed(&mut self) {
        // An agent that started slowly still counts as away, but its report is about to come.
        let reported = |world: &World| world.snapshot.reports.contains_key(&self.server);
        let informed = self.worlds.wait_for(|world| reported(world) && plan::informed(&world.snapshot));
        let _ = tokio::time::timeout(plan::liveness::START_GRACE.duration(), informed).await;
    }

    /// The same once more, as long as its server says that it has it.
    fn repeat(&mut self, same: Assignment, world: &World) -> Assignment {
        let has = world.snapshot.reports.get(&self.server).map_or(0, |report| report.generation);
        if has < same.generation {
            return self.number(same, world);
        }
        self.due = base::env::timer() + REPEAT_TAKEN;
        same
    }

    fn number(&mut self, mut fresh: Assignment, world: &World) -> Assignment {
        fresh.generation = self.control.leader.generation();
        self.control.cuts.note(&self.server, Cut { world: world.sequence, generation: fresh.generation });
        (self.last, self.due) = (Some(fresh.clone()), base::env::timer() + REPEAT);
        fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::sample;
    use futures_util::StreamExt as _;

    #[tokio::test(start_paused = true)]
    async fn a_late_agent_is_told_nothing_before_its_first_report() {
        let control = sample::control().await;
        let (server, before) = (Name::parse("server", "s1").unwrap(), control.world.now().snapshot);
        control.world.change(|world| world.snapshot.reports.clear());
        for name in before.servers.keys() {
            control.world.liveness(name, api::server::Liveness::AgentAway);
        }
        let mut told = Box::pin(assignments(control.clone(), server));
        assert!(tokio::time::timeout(Duration::from_secs(1), told.next()).await.is_err());
        control.world.change(|world| world.snapshot.reports = before.reports.clone());
        assert!(tokio::time::timeout(Duration::from_secs(1), told.next()).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn what_a_server_has_not_taken_comes_again_under_a_new_number_however_much_happens_elsewhere() {
        let control = sample::control().await;
        let server = Name::parse("server", "s1").unwrap();
        let mut told = Box::pin(assignments(control.clone(), server.clone()));
        let first = told.next().await.unwrap();
        let busy = control.clone();
        control.scope.job(async move {
            loop {
                // News of the other server, which change nothing here.
                busy.world.change(|world| world.snapshot.revision += 1);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        let second = told.next().await.unwrap();
        assert!(second.generation > first.generation);
        control.world.change(|world| {
            let mut report = world.snapshot.reports.get(&server).unwrap().as_ref().clone();
            report.generation = second.generation;
            world.snapshot.reports.insert(server.clone(), Arc::new(report));
        });
        assert_eq!(told.next().await.unwrap().generation, second.generation, "taken, and repeated as it is");
        control.scope.stop();
    }
}
