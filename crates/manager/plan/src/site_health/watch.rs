//! The evidence that the leader keeps about each site, and the choice of the requests that renew it.

use super::pages::{Instance, Page, ServedSite};
use api::{
    Timestamp,
    network::site_visits::{Answer, Visitors},
    resource::Backend,
};
use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddrV4,
};

/// A quiet site's page is requested once in this many rounds.
const QUIET_ROUNDS: u64 = 2;
/// For how many rounds the visitors are remembered. That is shorter than the default delay of alerts, so one burst fires none.
const VISITOR_ROUNDS: usize = 4;
/// For how many rounds a new page's visitors may include those of its previous backend. A web server loads a route a moment after
/// the change, and writes its log up to a second late.
const MIXED_ROUNDS: u64 = 2;
/// The most backends of one page that are requested in one round.
const MAX_MEMBERS: usize = 8;
/// The fewest lost requests that count as a fault. They must also be a quarter of the latest requests.
const MIN_LOST: u32 = 3;
/// The number of requests that end a fault if they were all answered, and the number from which older rounds do not matter.
const RECOVERY_REQUESTS: u32 = 5;
const SAMPLE_REQUESTS: u32 = 12;

#[derive(Default)]
pub(super) struct SiteWatch {
    /// The visitors of the latest rounds, newest first.
    visitors: VecDeque<Visitors>,
    /// The evidence about each page, by its path.
    pub pages: BTreeMap<String, PageWatch>,
    /// The start of the first of the rounds that have failed in a row.
    pub failing_since: Option<Timestamp>,
    /// The last round with an answered visitor or an answer to a visit.
    pub evidence_round: Option<u64>,
}

pub(super) struct PageWatch {
    backend: Backend,
    /// The round that first had the page. The web server may not have loaded it by then.
    first_round: u64,
    /// The latest answer through the web servers. A failure through one of them stands for all.
    pub through: Option<Answer>,
    pub members: BTreeMap<SocketAddrV4, MemberWatch>,
    /// Whether any request for the page has been answered.
    pub has_answered: bool,
    /// Whether the site has answered all its visitors in a round that began with a failure of this page. What one of the
    /// first [`MIXED_ROUNDS`] shows lasts only until the next round.
    fails_alone: bool,
    /// The round of the latest request.
    pub round: Option<u64>,
}

#[derive(Default)]
pub(super) struct MemberWatch {
    pub instance: Option<Instance>,
    pub answer: Option<Answer>,
    pub has_answered: bool,
    /// The number of requests in a row that it has accepted and not answered.
    pub silences: u32,
    round: u64,
}

/// The requests for one page in one round.
#[derive(Default)]
pub(super) struct DueVisits {
    pub through: bool,
    pub members: Vec<SocketAddrV4>,
}

impl SiteWatch {
    /// Starts a round: drops the evidence that a change has made void, and records the visitors since the last round.
    pub fn update(&mut self, site: &ServedSite, visitors: Visitors, round: u64) {
        let before = self.pages.len();
        self.pages.retain(|path, watch| site.pages.iter().any(|page| page.path == *path && page.backend == watch.backend));
        let mut has_changed = self.pages.len() != before || self.visitors.is_empty();
        for page in &site.pages {
            let watch = self.pages.entry(page.path.clone()).or_insert_with(|| PageWatch::new(page, round));
            has_changed |= watch.update(page) || !page.is_served;
            watch.fails_alone &= round > watch.first_round + MIXED_ROUNDS;
            watch.fails_alone |= watch.failure().is_some() && visitors.answered > 0 && visitors.lost() == 0;
        }
        // The lost requests may be those of an instance that is gone.
        if has_changed {
            self.visitors.clear();
        }
        self.visitors.push_front(if has_changed {
            Visitors { answered: visitors.answered, ..Visitors::default() }
        } else {
            visitors
        });
        self.visitors.truncate(VISITOR_ROUNDS);
        if visitors.answered > 0 {
            self.evidence_round = Some(round);
        }
    }

    /// Returns the visitors since the last round.
    pub fn latest(&self) -> Visitors {
        self.visitors.front().copied().unwrap_or_default()
    }

    pub fn has_lost_requests(&self) -> bool {
        self.visitors.iter().any(|round| round.lost() > 0)
    }

    /// Returns the latest visitors, if too many of their requests were lost.
    pub fn failing_visitors(&self) -> Option<Visitors> {
        let mut sum = Visitors::default();
        for round in &self.visitors {
            sum.include(*round);
            let enough = if sum.lost() == 0 { RECOVERY_REQUESTS } else { SAMPLE_REQUESTS };
            if sum.lost() >= MIN_LOST || sum.total() >= enough {
                break;
            }
        }
        (sum.lost() >= MIN_LOST && sum.lost().saturating_mul(4) >= sum.total()).then_some(sum)
    }

    /// Returns the requests for a page that this round needs. Answered visitors make them unnecessary, except for a new backend.
    pub fn due_visits(&self, page: &Page, round: u64) -> DueVisits {
        let Some(watch) = self.pages.get(&page.path).filter(|_| page.is_served) else { return DueVisits::default() };
        let latest = self.latest();
        let is_suspect = latest.lost() > 0 || watch.fault().is_some();
        // A slow visit is a connection that would keep the job awake.
        if page.may_sleep && !is_suspect && latest.total() == 0 {
            return DueVisits::default();
        }
        let is_quiet = latest.answered == 0 && watch.round.is_none_or(|last| round - last >= QUIET_ROUNDS);
        let mut members: Vec<_> = watch.members.iter().collect();
        members
            .sort_by_key(|(_, member)| (!member.answer.is_some_and(Answer::is_failure), member.answer.is_some(), member.round));
        let in_turn = usize::from(is_quiet && page.through.is_none());
        let due =
            members.into_iter().enumerate().filter(|(at, (_, member))| is_suspect || member.answer.is_none() || *at < in_turn);
        DueVisits {
            through: page.through.is_some() && round > watch.first_round && (is_suspect || is_quiet),
            members: due.map(|(_, (address, _))| *address).take(MAX_MEMBERS).collect(),
        }
    }
}

impl PageWatch {
    fn new(page: &Page, first_round: u64) -> Self {
        let (backend, members) = (page.backend.clone(), BTreeMap::new());
        Self { backend, first_round, through: None, members, has_answered: false, fails_alone: false, round: None }
    }

    /// Follows the page's members, and returns whether they have changed.
    fn update(&mut self, page: &Page) -> bool {
        let before = self.members.len();
        self.members.retain(|address, member| page.members.get(address) == Some(&member.instance));
        let has_changed = self.members.len() != before || before != page.members.len();
        for (address, instance) in &page.members {
            self.members.entry(*address).or_insert_with(|| MemberWatch { instance: instance.clone(), ..MemberWatch::default() });
        }
        if has_changed || page.through.is_none() {
            self.through = None;
        }
        has_changed
    }

    /// Records the answer of a member, or without one the answer through a web server.
    pub fn record(&mut self, member: Option<SocketAddrV4>, answer: Answer, round: u64) {
        // The answers through the web servers come first in a round.
        let is_first = self.round.replace(round) != Some(round);
        self.has_answered |= answer.is_good();
        let Some(address) = member else {
            if is_first || !self.through.is_some_and(Answer::is_failure) {
                self.through = Some(answer);
            }
            return;
        };
        if let Some(own) = self.members.get_mut(&address) {
            (own.answer, own.round) = (Some(answer), round);
            own.has_answered |= answer.is_good();
            own.silences = if answer == Answer::Silent { own.silences.saturating_add(1) } else { 0 };
        }
    }

    /// Returns the latest answers.
    pub fn answers(&self) -> impl Iterator<Item = Answer> {
        self.through.into_iter().chain(self.members.values().filter_map(|member| member.answer))
    }

    fn failure(&self) -> Option<Answer> {
        self.answers().find(|answer| answer.is_failure())
    }

    /// Whether the page has never worked although the site does, as with an API that has no first page.
    pub const fn is_meaningless(&self) -> bool {
        self.fails_alone && !self.has_answered
    }

    /// Whether the page has never worked, and all its members close the connection without a response, as servers that speak only
    /// WebSocket do. The clients of such a server are logged only when they leave.
    pub fn speaks_other_protocol(&self) -> bool {
        let mut answers = self.members.values().filter_map(|member| member.answer).peekable();
        !self.has_answered && answers.peek().is_some() && answers.all(|answer| answer == Answer::Broken)
    }

    /// Returns the failure of the page, if it says something about the site.
    pub fn fault(&self) -> Option<Answer> {
        self.failure().filter(|_| !self.is_meaningless() && !self.speaks_other_protocol())
    }
}
