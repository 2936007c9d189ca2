//! Whether sites work for their visitors, as the leader's checks have found.

use crate::{
    Name, Timestamp,
    problem::{Problem, ProblemCode},
};
use std::sync::Arc;

/// The verdict on one site. A site without recent evidence has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteHealth {
    /// Its pages or its visitors are answered.
    Working,
    /// Its visitors are answered, but the page that Roost requests has never been, and so says nothing.
    WorkingWithoutPage,
    /// There is nothing to request, for example because its job sleeps or has no healthy instance.
    Unchecked,
    Failing(Arc<SiteFault>),
}

/// How a site fails its visitors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteFault {
    pub problem: Problem,
    pub extent: Extent,
    /// The start of the first check that failed, on the cluster's clock.
    pub since: Timestamp,
    /// The jobs and containers of the site's project that serve the failing pages.
    pub workloads: Vec<Name>,
}

/// How much of a site fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    Down,
    PartlyDown,
    /// The application answers, but with errors that may be usual for it. The threshold of `site_errors` decides about an alert.
    Errors,
}

impl SiteHealth {
    pub fn fault(&self) -> Option<&SiteFault> {
        if let Self::Failing(fault) = self { Some(fault.as_ref()) } else { None }
    }
}

impl SiteFault {
    /// Returns a sentence such as `site shop.example.org is down`.
    pub fn summary(&self, host: &str) -> String {
        let what = match self.extent {
            Extent::Down => "is down",
            Extent::PartlyDown => "is partly down",
            Extent::Errors => "returns errors",
        };
        format!("site {host} {what}")
    }

    /// Whether the fault is a problem of one instance of its workloads. It is if its cause names the instance, or if a working
    /// web server gets no answer from any of them.
    pub fn involves_instance(&self, job: &Name, slot: u32) -> bool {
        let object = self.problem.cause.as_ref().and_then(|cause| cause.object.as_ref());
        let named = object.and_then(|object| object.name.rsplit_once('/'));
        (self.extent == Extent::Down && self.problem.code != ProblemCode::WebServerFails)
            || named.is_some_and(|(name, number)| name == job.as_str() && number.parse::<u32>() == Ok(slot))
    }

    /// Returns the sentences of the problem and of its causes, from the effect to the cause.
    pub fn describe(&self) -> String {
        let causes = std::iter::successors(self.problem.cause.as_deref(), |cause| cause.cause.as_deref());
        let sentence = |cause: &Problem| match cause.object.as_ref().filter(|_| cause.code != ProblemCode::BackendFails) {
            Some(object) => format!("{object}: {cause}"),
            None => cause.to_string(),
        };
        Vec::from_iter(std::iter::once(self.problem.to_string()).chain(causes.map(sentence))).join("; ")
    }
}
