//! Tests of the streams of assignments.

use super::*;
use crate::Services;
use api::{
    assignment::{Assignment, delta::AssignmentUpdate},
    problem::{Problem, ProblemCode},
    report::Report,
};
use futures_util::{StreamExt as _, stream::BoxStream};
use std::time::Duration;

async fn started() -> Services {
    let services = Services::sample().await;
    services.assignments.start(&services.scope);
    services
}

/// Opens the stream of an agent that takes no deltas.
fn whole(assignments: &Assignments, server: Name) -> BoxStream<'static, Arc<Assignment>> {
    let whole = |update| if let AssignmentUpdate::Full(whole) = update { whole } else { panic!("an older agent got a delta") };
    assignments.stream(server, false).map(whole).boxed()
}

#[tokio::test(start_paused = true)]
async fn a_late_agent_gets_no_assignment_before_its_first_report() {
    let Services { cluster, assignments, .. } = started().await;
    let (server, before) = (Name::parse("server", "s1").unwrap(), cluster.state());
    cluster.cache().update(|cached| cached.state.reports.clear());
    for name in before.servers.keys() {
        cluster.cache().set_liveness(name, api::cluster::server::Liveness::AgentAway);
    }
    let mut assignment = whole(&assignments, server);
    assert!(tokio::time::timeout(Duration::from_secs(1), assignment.next()).await.is_err());
    cluster.cache().update(|cached| cached.state.reports = before.reports.clone());
    assert!(tokio::time::timeout(Duration::from_secs(1), assignment.next()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_unacknowledged_assignment_is_resent_despite_unrelated_changes() {
    let Services { cluster, assignments, scope, .. } = started().await;
    let server = Name::parse("server", "s1").unwrap();
    let mut assignment = whole(&assignments, server.clone());
    let first = assignment.next().await.unwrap();
    let busy = cluster.clone();
    scope.job(async move {
        loop {
            // An unrelated change, which does not affect this server's assignment.
            busy.cache().update(|cached| cached.state.revision += 1);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    let second = assignment.next().await.unwrap();
    assert!(second.generation > first.generation);
    cluster.cache().update(|cached| {
        let mut report = cached.state.reports.get(&server).unwrap().as_ref().clone();
        report.generation = second.generation;
        cached.state.reports.insert(server.clone(), Arc::new(report));
    });
    assert_eq!(assignment.next().await.unwrap().generation, second.generation, "taken, and repeated as it is");
    scope.stop();
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgment_wakes_only_the_clients_that_wait_for_it() {
    let Services { cluster, assignments, agents, .. } = started().await;
    let server = Name::parse("server", "s1").unwrap();
    let mut stream = whole(&assignments, server.clone());
    let generation = stream.next().await.unwrap().generation;
    let (updates, mut waiting) = (cluster.subscribe(), Box::pin(agents.wait_for_server(&server)));
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut waiting).await.is_err());
    cluster.cache().set_report(Report { generation, applied: generation, ..Report::clone(&cluster.state().reports[&server]) });
    assert!(tokio::time::timeout(Duration::from_secs(1), waiting).await.is_ok());
    assert!(!updates.has_changed().unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_server_without_a_stream_has_not_applied_a_later_change() {
    let Services { cluster, assignments, agents, .. } = started().await;
    let server = Name::parse("server", "s1").unwrap();
    let generation = whole(&assignments, server.clone()).next().await.unwrap().generation;
    cluster.cache().set_report(Report { generation, applied: generation, ..Report::clone(&cluster.state().reports[&server]) });
    cluster.cache().update(|cached| cached.state.containers.clear());
    assert!(agents.wait_until_applied().await.contains(&server));
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_server_has_more_time_to_apply_a_change() {
    let Services { cluster, agents, .. } = started().await;
    let server = Name::parse("server", "s1").unwrap();
    for (coded_problems, seconds) in [(Vec::new(), 3), (vec![Problem::new(ProblemCode::ServerOverloaded)], 15)] {
        cluster.cache().set_report(Report { coded_problems, ..Report::clone(&cluster.state().reports[&server]) });
        let began = base::env::timer();
        assert!(agents.wait_until_applied().await.contains(&server));
        assert_eq!((base::env::timer() - began).as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn the_managers_are_listed_only_while_there_are_several() {
    let Services { cluster, assignments, .. } = started().await;
    let [first, second] = ["s1", "s2"].map(|name| Name::parse("server", name).unwrap());
    let mut stream = whole(&assignments, first);
    let single = stream.next().await.unwrap();
    assert_eq!(single.epoch(), cluster.leader().epoch());
    assert!(api::json::to_value(&single).unwrap().get("managers").is_none());
    for (is_manager, listed) in [(true, 2), (false, 0)] {
        cluster.cache().update(|cached| Arc::make_mut(cached.state.servers.get_mut(&second).unwrap()).manager = is_manager);
        assert_eq!(stream.next().await.unwrap().managers.len(), listed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_sends_nothing_from_the_term_of_its_successor() {
    let Services { cluster, assignments, .. } = started().await;
    let mut assignment = whole(&assignments, Name::parse("server", "s1").unwrap());
    let first = assignment.next().await.unwrap();
    assert_eq!((first.revision(), first.pods.is_empty()), (cluster.state().revision, false));
    cluster.cache().update(|cached| {
        cached.state.revision += 1;
        cached.revisions.insert(api::cluster::store_key::LEADER.to_owned(), cached.state.revision);
        cached.state.job_plans.clear();
        cached.state.container_plans.clear();
    });
    let repeated = assignment.next().await.unwrap();
    assert_eq!((repeated.revision(), &repeated.pods), (first.revision(), &first.pods));
}
