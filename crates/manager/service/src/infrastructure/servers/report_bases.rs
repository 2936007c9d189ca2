//! The last report of each agent, to which its next delta applies.
//!
//! The cached report cannot serve as the base, because the manager changes it. The two share their instances in memory.

use api::{
    ClusterState, Name,
    report::{
        Report,
        delta::{ReportContent, ReportUpdate},
    },
};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

/// The base of each server's next report delta. Cheap to clone.
#[derive(Clone, Default)]
pub struct ReportBases {
    by_server: Arc<Mutex<BTreeMap<Name, Arc<Mutex<Base>>>>>,
    /// Full reports are taken in turn. They would otherwise occupy every thread while they wait for the cache.
    pub(super) turn: Arc<tokio::sync::Mutex<()>>,
}

impl ReportBases {
    /// Returns a server's base. Those of removed servers are dropped whenever there are more bases than servers.
    pub(super) fn of(&self, server: &Name, state: &ClusterState) -> Arc<Mutex<Base>> {
        let mut all = self.by_server.lock().ignore_poison();
        if all.len() > state.servers.len() {
            all.retain(|name, _| state.servers.contains_key(name));
        }
        Arc::clone(all.entry(server.clone()).or_default())
    }
}

/// The last update that was taken from a server, and the report that it resulted in.
#[derive(Default)]
pub(super) struct Base {
    session: u64,
    sequence: u64,
    report: Option<Report>,
}

/// The meaning of a report update.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Resolved {
    /// The server's new report.
    Report(Box<Report>),
    /// The update, or a later one of its session, has already been taken.
    Duplicate,
    /// The update is a delta whose base is unknown.
    Gap,
}

impl Base {
    /// Resolves an update, and makes a new report the base of the next one.
    pub fn advance(&mut self, ReportUpdate { session, sequence, content }: ReportUpdate) -> Resolved {
        let last = self.report.as_ref().filter(|_| session == self.session);
        let report = match content {
            _ if last.is_some() && sequence <= self.sequence => return Resolved::Duplicate,
            ReportContent::Full(report) => Some(*report),
            ReportContent::Delta(delta) => last.filter(|_| sequence - 1 == self.sequence).and_then(|last| delta.apply(last).ok()),
        };
        let Some(report) = report else { return Resolved::Gap };
        *self = Self { session, sequence, report: Some(report.clone()) };
        Resolved::Report(Box::new(report))
    }
}
