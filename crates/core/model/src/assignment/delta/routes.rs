//! The patch of a server's routes. Each route's targets are patched separately from the list, because they can be many.

use crate::{
    assignment::{Backend, Route},
    collections::CollectMap as _,
    patch::{Gap, ListPatch, Patchable},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The changes to a list of routes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoutesPatch {
    /// The routes that were added or removed, without their targets.
    #[serde(skip_serializing_if = "Option::is_none")]
    listeners: Option<ListPatch<Route>>,
    /// The changes to targets, by position in the new list. A route starts with the targets that its listener had before.
    targets: Vec<(usize, ListPatch<Backend>)>,
}

/// Returns a route without its targets.
fn listener(route: &Route) -> Route {
    Route { targets: Vec::new(), except: Vec::new(), ..*route }
}

fn targets_by_listener(routes: &[Route]) -> BTreeMap<Route, &[Backend]> {
    routes.iter().map(|route| (listener(route), route.targets.as_slice())).collect_map()
}

impl Patchable for Vec<Route> {
    type Patch = RoutesPatch;

    fn patch_to(&self, new: &Self) -> Option<RoutesPatch> {
        if self == new {
            return None;
        }
        let before = targets_by_listener(self);
        let targets = new.iter().enumerate().filter_map(|(at, route)| {
            Some((at, ListPatch::between(before.get(&listener(route)).copied().unwrap_or_default(), &route.targets)?))
        });
        let [old, new] = [self, new].map(|routes| routes.iter().map(listener).collect::<Self>());
        Some(RoutesPatch { listeners: ListPatch::between(&old, &new), targets: targets.collect() })
    }

    fn apply_patch(&mut self, patch: &RoutesPatch) -> Result<(), Gap> {
        let before = targets_by_listener(self);
        let mut routes: Self = self.iter().map(listener).collect();
        if let Some(listeners) = &patch.listeners {
            routes = listeners.apply(routes)?;
        }
        for route in &mut routes {
            route.targets = before.get(route).copied().unwrap_or_default().to_vec();
        }
        for (at, patch) in &patch.targets {
            let targets = &mut routes.get_mut(*at).ok_or(Gap::Content)?.targets;
            *targets = patch.apply(std::mem::take(targets))?;
        }
        *self = routes;
        Ok(())
    }
}
