//! Reports the routes that the server has apart from Roost's, so that the manager chooses subnets outside them. A route
//! into the containers' range is a problem of the server, however it has joined.

use crate::engine::context::AgentContext;
use base::supervise::Scope;
use ipnet::Ipv4Net;
use model::{
    network::paths::{HostRoutes, SUBNET_POOLS},
    problem::{Problem, ProblemCode},
};
use std::sync::Arc;

/// A route with a shorter prefix is a part of a default route, as in the two halves that OpenVPN adds.
const MIN_PREFIX_LEN: u8 = 8;
/// The most routes in a report. More are widened to [`WIDE_PREFIX_LEN`], and the pools have fewer subnets of that size.
const MAX_ROUTES: usize = 256;
const WIDE_PREFIX_LEN: u8 = 16;

/// Reads the routes from the kernel, puts them into the report, and returns them.
pub async fn refresh(ctx: &AgentContext) -> Result<HostRoutes, String> {
    let reach = Arc::clone(&ctx.drivers.reach);
    let range = ctx.lock().assignment.as_ref().map(|assignment| assignment.network.range);
    let read = move || reach.host_routes().map(|all| (in_pools(&all), range.and_then(|range| conflict(&all, range))));
    let (routes, problem) = Scope::blocking(read).await?.map_err(|error| error.message)?;
    ctx.set_problem("routes", problem);
    if std::mem::replace(&mut ctx.lock().surroundings.routes, routes.clone()) != routes {
        ctx.dirty.wake();
    }
    Ok(routes)
}

/// Describes the first route that lies in the containers' range. A wider route is harmless, because Roost's own are preferred.
fn conflict(all: &[Ipv4Net], range: Ipv4Net) -> Option<Problem> {
    let route = all.iter().find(|route| range.contains(*route))?;
    let text = format!("the route to {route} overlaps the containers' range {range}: remove it or renumber that network");
    Some(Problem::new(ProblemCode::NetworkDegraded).with_detail(text))
}

/// Returns the ranges that cover the routes which an automatic subnet could overlap.
fn in_pools(all: &[Ipv4Net]) -> HostRoutes {
    let overlaps = |route: &Ipv4Net| SUBNET_POOLS.iter().any(|pool| pool.contains(route) || route.contains(pool));
    let relevant = all.iter().copied().filter(|route| route.prefix_len() >= MIN_PREFIX_LEN && overlaps(route));
    let merged = Ipv4Net::aggregate(&relevant.collect());
    if merged.len() <= MAX_ROUTES {
        return merged;
    }
    let wide = merged.iter().filter_map(|route| Ipv4Net::new(route.network(), route.prefix_len().min(WIDE_PREFIX_LEN)).ok());
    Ipv4Net::aggregate(&wide.map(|route| route.trunc()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> Ipv4Net {
        text.parse().unwrap()
    }

    #[test]
    fn only_a_route_inside_the_range_is_a_conflict() {
        let (range, all) = (net("10.0.0.0/16"), ["10.0.0.0/8", "10.1.0.0/24", "10.0.3.0/24"].map(net));
        assert_eq!(conflict(&all[..2], range), None);
        assert!(conflict(&all, range).unwrap().to_string().contains("the route to 10.0.3.0/24 overlaps"));
    }

    #[test]
    fn only_a_bounded_list_of_routes_in_the_pools_is_reported() {
        let all = ["0.0.0.0/1", "10.1.0.0/16", "10.130.0.0/16", "10.130.0.7/32", "172.16.0.0/12", "192.168.1.0/24"].map(net);
        assert_eq!(in_pools(&all), ["10.130.0.0/16", "172.16.0.0/12"].map(net));
        let many = Vec::from_iter((0..1_000).map(|number| net(&format!("10.140.{}.{}/32", number / 100, number % 100 * 2))));
        assert_eq!(in_pools(&many), [net("10.140.0.0/16")]);
    }
}
