//! Checks all sites in rounds. A round takes the outcomes of the visitors' requests, requests the pages about which those leave a
//! doubt, and judges each site.

use super::{
    pages::{self, PlannedVisit, ServedSite},
    replacement::{Replacement, Replacements},
    verdict::Judge,
    watch::SiteWatch,
};
use api::{
    ClusterState, InstanceId, Name, OrdMap, Timestamp,
    cluster::site_health::SiteHealth,
    network::site_visits::{Answer, VISITS_MAX, Visitors},
    resource::Kind,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddrV4,
};

/// Whether the cluster has a site, or a verdict on one that is gone.
pub fn has_work(state: &ClusterState) -> bool {
    !state.site_health.is_empty() || state.records.of_kind(Kind::Webserver).any(|record| record.site_objects().next().is_some())
}

/// What the leader remembers between rounds. Nothing is stored, so a new leader starts without evidence.
#[derive(Default)]
pub struct Monitor {
    round: u64,
    watches: BTreeMap<WatchKey, SiteWatch>,
    replacements: Replacements,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WatchKey {
    web_server: Name,
    site: String,
}

impl WatchKey {
    fn of(site: &ServedSite) -> Self {
        Self { web_server: site.web_server.clone(), site: site.name.clone() }
    }
}

/// A round that waits for the answers to its visits.
pub struct Round {
    /// At most [`VISITS_MAX`] for each server.
    pub visits: Vec<PlannedVisit>,
    /// What each of the visits is for.
    purposes: Vec<Purpose>,
    /// The number of visits of each server.
    loads: BTreeMap<Name, usize>,
    sites: Vec<ServedSite>,
    started: Timestamp,
}

enum Purpose {
    WebServer(InstanceId),
    /// The page at `path` of the site at this position, from one member or else through the web server.
    Page {
        site: usize,
        path: String,
        member: Option<SocketAddrV4>,
    },
}

/// The result of a round.
#[derive(Debug, Default)]
pub struct Findings {
    /// The value for [`ClusterState::site_health`].
    pub health: OrdMap<String, SiteHealth>,
    pub replacements: Vec<Replacement>,
}

impl Round {
    fn add(&mut self, visit: PlannedVisit, purpose: Purpose) {
        let load = self.loads.entry(visit.server.clone()).or_default();
        if *load < VISITS_MAX {
            *load += 1;
            self.visits.push(visit);
            self.purposes.push(purpose);
        }
    }

    fn add_pages(&mut self, position: usize, site: &ServedSite, watch: &SiteWatch, round: u64) {
        let Some(first) = site.proxies.first() else { return };
        for page in &site.pages {
            let due = watch.due_visits(page, round);
            let purpose = |member| Purpose::Page { site: position, path: page.path.clone(), member };
            if let Some(request) = page.through.as_ref().filter(|_| due.through) {
                site.proxies.iter().for_each(|proxy| self.add(proxy.visit_site(request), purpose(None)));
            }
            due.members.into_iter().for_each(|at| self.add(first.visit(at, &page.direct), purpose(Some(at))));
        }
    }
}

impl Monitor {
    /// Starts a round. `visitors` has the requests since the last one, by the stored name of the site.
    pub fn begin(&mut self, state: &ClusterState, visitors: &BTreeMap<String, Visitors>, now: Timestamp) -> Round {
        self.round += 1;
        let (mut sites, mut before) = (pages::sites(state, &|_| true), std::mem::take(&mut self.watches));
        for site in &sites {
            let mut watch = before.remove(&WatchKey::of(site)).unwrap_or_default();
            watch.update(site, visitors.get(&site.name).copied().unwrap_or_default(), self.round);
            self.watches.insert(WatchKey::of(site), watch);
        }
        // A server with more sites than visits takes them in turn.
        sites.sort_by_cached_key(|site| {
            self.watches.get(&WatchKey::of(site)).and_then(|watch| watch.pages.values().filter_map(|page| page.round).max())
        });
        let mut round =
            Round { visits: Vec::new(), purposes: Vec::new(), loads: BTreeMap::new(), sites: Vec::new(), started: now };
        let mut seen = BTreeSet::new();
        for proxy in sites.iter().flat_map(|site| &site.proxies).filter(|proxy| seen.insert(proxy.id)) {
            round.add(proxy.visit_status(), Purpose::WebServer(proxy.id));
        }
        for (position, site) in sites.iter().enumerate() {
            if let Some(watch) = self.watches.get(&WatchKey::of(site)) {
                round.add_pages(position, site, watch, self.round);
            }
        }
        Round { sites, ..round }
    }

    /// Ends a round with the answers to its visits, in their order.
    pub fn finish(&mut self, state: &ClusterState, round: Round, answers: &[Answer]) -> Findings {
        let proxies = self.record(&round, answers);
        let (judge, mut found) = (Judge { state, proxies: &proxies, round: self.round, now: round.started }, Findings::default());
        self.replacements.expire(round.started);
        for site in &round.sites {
            let Some(watch) = self.watches.get_mut(&WatchKey::of(site)) else { continue };
            let Some(health) = judge.health(site, watch) else { continue };
            if health.fault().is_some() {
                found.replacements.extend(self.replacements.choose(state, watch, round.started));
            }
            // A site that several web servers have fails if it does on one of them.
            if found.health.get(&site.name).and_then(SiteHealth::fault).is_none() {
                found.health.insert(site.name.clone(), health);
            }
        }
        found
    }

    /// Records the answers for pages, and returns those of the web servers themselves.
    fn record(&mut self, round: &Round, answers: &[Answer]) -> BTreeMap<InstanceId, Answer> {
        let mut proxies = BTreeMap::new();
        for (purpose, answer) in round.purposes.iter().zip(answers).filter(|(_, answer)| **answer != Answer::Unknown) {
            match purpose {
                Purpose::WebServer(id) => {
                    proxies.insert(*id, *answer);
                }
                Purpose::Page { site, path, member } => {
                    let key = round.sites.get(*site).map(WatchKey::of);
                    let Some(watch) = key.and_then(|key| self.watches.get_mut(&key)) else { continue };
                    watch.evidence_round = Some(self.round);
                    if let Some(page) = watch.pages.get_mut(path) {
                        page.record(*member, *answer, self.round);
                    }
                }
            }
        }
        proxies
    }
}
