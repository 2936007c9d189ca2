//! Applies the options of a launch that depend on its image: the platform check and the publishing of exposed ports. Does no I/O.

use api::{
    ClusterState, Result,
    image::ImageRecord,
    spec::{PortRange, PublishedPort, normalize_ports},
    view::{LaunchRequest, LaunchWorkload},
};
use std::sync::Arc;

/// Returns the images that a workload names. A job that is made of a container names none.
pub fn images<'a>(state: &ClusterState, workload: &'a LaunchWorkload) -> Vec<&'a str> {
    match workload {
        LaunchWorkload::Job(job) if state.containers.contains_key(job.base.as_str()) => Vec::new(),
        _ => workload.images(),
    }
}

/// Returns the request's workload with its options applied. Fails with the reason `NoImage` if they need a missing image.
pub fn apply(state: &ClusterState, request: &LaunchRequest) -> Result<LaunchWorkload> {
    let mut workload = request.workload.clone();
    let has_options = request.platform.is_some() || request.publish_exposed.is_some();
    let Some(first) = images(state, &request.workload).into_iter().next().filter(|_| has_options) else { return Ok(workload) };
    let image = admit::image::find(state, first)?;
    if let Some(platform) = &request.platform {
        image.check_platform(platform)?;
    }
    if let (LaunchWorkload::Container(container), Some(more)) = (&mut workload, &request.publish_exposed) {
        let template = Arc::make_mut(&mut container.spec.template);
        let added = unpublished_ports(image, more, &template.publish);
        template.publish = normalize_ports([std::mem::take(&mut template.publish), added].concat());
    }
    Ok(workload)
}

/// Returns the ports from the image and from `more` that are not published yet.
fn unpublished_ports(image: &ImageRecord, more: &[PublishedPort], published: &[PublishedPort]) -> Vec<PublishedPort> {
    let exposed = image.config.exposed.iter().filter_map(|text| parse_exposed(text));
    let mut all: Vec<_> = exposed.chain(more.iter().copied()).flat_map(PublishedPort::singles).collect();
    all.retain(|port| !published.iter().any(|other| other.container_ports().contains(port.container, port.protocol)));
    all.sort_unstable();
    all.dedup();
    all
}

/// Parses an image's exposed port, such as `80`, `53/udp` or `8000-8010/tcp`. Its host port is left for admission to choose.
fn parse_exposed(text: &str) -> Option<PublishedPort> {
    text.parse::<PortRange>().ok().map(PublishedPort::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::spec::Protocol;

    #[test]
    fn exposed_ports_are_parsed_and_unusable_ones_are_skipped() {
        let parsed = |text| parse_exposed(text).map(|port| (port.host, port.container, port.count, port.protocol));
        assert_eq!(parsed("80"), Some((0, 80, 1, Protocol::Tcp)));
        assert_eq!(parsed("53/udp"), Some((0, 53, 1, Protocol::Udp)));
        assert_eq!(parsed("1-65535/tcp"), Some((0, 1, 65535, Protocol::Tcp)));
        for text in ["", "0", "0-65535", "9-8", "80/sctp", "8080:80", "65536"] {
            assert_eq!(parsed(text), None, "{text}");
        }
    }
}
