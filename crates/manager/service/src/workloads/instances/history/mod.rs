//! Answers requests for the usage history by merging what the agents have recorded. The manager keeps nothing between requests.

mod deployments;
mod merge;
mod subject;

use super::Instances;
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    cluster::server::Liveness,
    history::{HistoryQuery, UsageHistory},
    project::ProjectScope,
    report::history::{PATH, Resolution, ServerHistory, StepQuery},
};
use futures_util::{StreamExt as _, stream};
use merge::{Merged, Period};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use subject::Subject;
use tokio::time::{Instant, timeout_at};

/// How many agents one request asks at once. Their answers are in memory together.
const CONCURRENT_CALLS_MAX: usize = 16;
/// How long one agent may take, and how long all of them may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The difference between a server's clock and the manager's from which values appear in the wrong step.
const CLOCK_TOLERANCE: Span = Span::seconds(60);
/// The most servers that one warning names.
const NAMED_SERVERS_MAX: usize = 10;

/// A reason why a server's values may be missing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Gap {
    NoAnswer,
    OldAgent,
    WrongClock,
    Unsaved,
    Incomplete,
}

impl Instances {
    /// Returns the usage history of an object in the scope.
    pub async fn history(&self, scope: ProjectScope, query: &HistoryQuery) -> Result<UsageHistory> {
        let since = query.since.parse::<Span>().ok().filter(|since| since.0 > 0);
        let since = since.ok_or_else(|| Error::usage("since must be a length of time, such as 90m, 24h or 30d"))?;
        self.cluster.wait_for_reports().await;
        let state = self.cluster.state();
        let subject = Subject::find(&state, scope, query)?;
        let period = Period::new(since, Timestamp(base::env::now_millis()));
        let (merged, gaps) = self.gather(&state, &subject, period).await;
        let mut warnings = Vec::from_iter(subject.note.clone());
        warnings.extend((since.0 > Resolution::Hour.retention().0).then(|| "history is kept for 30 days".to_owned()));
        warnings.extend(gaps.iter().map(|(gap, servers)| gap.warning(servers)));
        Ok(UsageHistory {
            start: period.start_of(0),
            step: period.resolution.step(),
            series: subject.metrics.iter().map(|metric| merged.series(*metric)).collect(),
            deployments: deployments::marks(&subject.jobs, &merged.revisions, period),
            warnings,
        })
    }

    /// Asks every server on which the subject may have been.
    async fn gather(&self, state: &ClusterState, subject: &Subject, period: Period) -> (Merged, BTreeMap<Gap, BTreeSet<Name>>) {
        let keys = subject.keys.iter().chain(subject.jobs.keys()).cloned().collect();
        let (query, deadline) = (&period.query(keys), base::env::timer() + REQUEST_TIMEOUT);
        let calls = subject.servers.iter().map(|server| async move { (server, self.ask(state, server, query, deadline).await) });
        let mut answers = stream::iter(Vec::from_iter(calls)).buffer_unordered(CONCURRENT_CALLS_MAX);
        let (mut merged, mut gaps) = (Merged::new(period), BTreeMap::<Gap, BTreeSet<Name>>::new());
        while let Some((server, answer)) = answers.next().await {
            for gap in answer.as_ref().map_or_else(|gap| vec![*gap], |history| Gap::find(history, subject)) {
                gaps.entry(gap).or_default().insert(server.clone());
            }
            answer.iter().flat_map(|history| &history.steps).for_each(|step| merged.add(step, &subject.keys));
        }
        (merged, gaps)
    }

    async fn ask(
        &self,
        state: &ClusterState,
        server: &Name,
        query: &StepQuery,
        deadline: Instant,
    ) -> std::result::Result<ServerHistory, Gap> {
        let agent =
            self.agents.of(state, server).ok().filter(|_| state.liveness(server) != Liveness::Lost).ok_or(Gap::NoAnswer)?;
        match timeout_at(deadline.min(base::env::timer() + CALL_TIMEOUT), agent.post(PATH, query)).await {
            Ok(Ok(history)) => Ok(history),
            Ok(Err(error)) if error.kind == api::error::Kind::NotFound => Err(Gap::OldAgent),
            _ => Err(Gap::NoAnswer),
        }
    }
}

impl Gap {
    fn find(history: &ServerHistory, subject: &Subject) -> Vec<Self> {
        let mut incomplete = history.steps.iter().filter(|step| step.is_incomplete);
        let all = [
            (Self::WrongClock, history.now.0.abs_diff(base::env::now_millis()) > CLOCK_TOLERANCE.0),
            (Self::Unsaved, history.is_unsaved),
            (Self::Incomplete, incomplete.any(|step| subject.keys.iter().any(|key| !step.rows.contains_key(key)))),
        ];
        all.into_iter().filter_map(|(gap, applies)| applies.then_some(gap)).collect()
    }

    fn warning(self, servers: &BTreeSet<Name>) -> String {
        let mut names = Vec::from_iter(servers.iter().take(NAMED_SERVERS_MAX).map(Name::as_str)).join(", ");
        if servers.len() > NAMED_SERVERS_MAX {
            names += &format!(" and {} more", servers.len() - NAMED_SERVERS_MAX);
        }
        match self {
            Self::NoAnswer => format!("{names} did not answer, so any usage there is missing"),
            Self::OldAgent => format!("the version of Roost on {names} keeps no history"),
            Self::WrongClock => {
                format!("the clock of {names} differs from the manager's, so usage there appears at the wrong time")
            }
            Self::Unsaved => format!("{names} cannot write the history to disk, so recent usage there may be lost"),
            Self::Incomplete => format!("some history on {names} was damaged or exceeded the size limit"),
        }
    }
}
