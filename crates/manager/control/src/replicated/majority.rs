//! Finds out whether a majority of the members answers although this manager has no quorum. A recovery loses writes, so it is
//! suggested only if no majority does.

use api::{
    ClusterState, Error,
    cluster::{
        managers::host::{HostMember, MemberFault},
        server::ServerSpec,
    },
    path,
};
use futures_util::future::join_all;
use std::{net::SocketAddr, time::Duration};
use tokio::time::timeout;
use wire::{client::Client, identity::LiveIdentity};

/// How long a member may take to answer. A slower one still counts if its port accepts the connection.
const TIMEOUT: Duration = Duration::from_millis(500);

/// What a member can contribute to a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    /// Its etcd is a voter that is in contact with a majority.
    HasQuorum,
    CanVote,
    Learner,
    /// It does not answer, or has no usable copy of the store.
    Missing,
}

/// Whether enough members answer for the quorum to return without a recovery. It is true if the members are unknown.
pub async fn answers(state: &ClusterState, identity: &LiveIdentity) -> bool {
    let membership = &state.membership;
    let servers = membership.members.keys().chain(&membership.retiring).filter_map(|name| state.servers.get(name));
    let asked: Vec<_> = servers.map(|server| ask(server, identity)).collect();
    let mut answers = join_all(asked).await;
    // A demoted server has usually left the store, so it counts only if it still has a member.
    let demoted = answers.split_off(membership.members.len().min(answers.len()));
    answers.extend(demoted.into_iter().filter(|answer| *answer != Answer::Missing));
    is_majority(&answers)
}

/// Whether another member that this server can reach is part of a quorum.
pub async fn exists_elsewhere(state: &ClusterState, identity: &LiveIdentity) -> bool {
    let asked: Vec<_> =
        state.membership.members.keys().filter_map(|name| state.servers.get(name)).map(|server| ask(server, identity)).collect();
    join_all(asked).await.contains(&Answer::HasQuorum)
}

fn is_majority(answers: &[Answer]) -> bool {
    let count = |wanted: Answer| answers.iter().filter(|answer| **answer == wanted).count();
    answers.is_empty() || count(Answer::HasQuorum) > 0 || count(Answer::CanVote) > count(Answer::Missing)
}

async fn ask(server: &ServerSpec, identity: &LiveIdentity) -> Answer {
    let address = |port: u16| SocketAddr::new(server.address, port);
    let accepts = |port: u16| async move { matches!(timeout(TIMEOUT, wire::transport::connect(address(port))).await, Ok(Ok(_))) };
    let member = async {
        Client::tls_to(address(path::AGENT_PORT), identity, &server.name)?.get::<Option<HostMember>>(path::MEMBER).await
    };
    match tokio::join!(timeout(TIMEOUT, member), accepts(path::AGENT_PORT), accepts(path::STORE_PORT)) {
        (Ok(Ok(Some(member))), ..) if member.fault.as_ref().is_some_and(MemberFault::rejects_copy) => Answer::Missing,
        (Ok(Ok(Some(member))), ..) if member.votes_in_quorum() => Answer::HasQuorum,
        (Ok(Ok(Some(member))), ..) if member.store.as_ref().is_some_and(|store| store.is_learner) => Answer::Learner,
        (Ok(Ok(None)), ..) => Answer::Missing,
        (Ok(Ok(Some(_))), ..) | (Err(_), true, _) | (_, _, true) => Answer::CanVote,
        _ => Answer::Missing,
    }
}

/// Adds the remedy to the error of a missing quorum. Other errors are returned unchanged.
pub fn advise(error: Error, majority_answers: bool) -> Error {
    if error.reason != Some(api::Reason::NoQuorum) {
        return error;
    }
    if majority_answers {
        let message = "the cluster has no quorum as far as this manager can tell, although a majority of the members answers";
        return Error { message: message.to_owned(), ..error }
            .hint("repeat the command or use another manager; if this lasts, see: roost cluster status");
    }
    error.hint("start them, or repair the network; if they are lost for ever, on one that is left: roost cluster recover")
}

#[cfg(test)]
mod tests {
    use super::{Answer::*, *};

    #[test]
    fn only_voters_with_a_copy_count_towards_the_majority() {
        assert!(
            is_majority(&[CanVote, CanVote, Missing]) && is_majority(&[CanVote, Learner]) && is_majority(&[HasQuorum, Missing])
        );
        assert!(!is_majority(&[CanVote, Missing, Missing]) && !is_majority(&[Missing, Learner]));
        assert!(!is_majority(&[Missing, CanVote, Learner]));
    }
}
