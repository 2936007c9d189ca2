//! What sites and load balancers have in common: certificates, the path of a request, and charts.

use super::parts::fact;
use crate::context::{Context, segment};
use crate::screens::{charts, status};
use api::{
    Result, Timestamp,
    network::request_chain::{ChainHistory, Link as Hop, Part},
    object::ObjectKind,
    resource::{
        Backend, RecordView, Spec,
        frontend::{backend::BackendTarget, https::CertificateView},
        lb::Engine,
    },
    stream::LogLine,
};
use web::{Block, Page, Step, Text, Tone};

const DAY_MILLIS: u64 = 86_400_000;
/// The maximum number of steps in a path. Working ones are left out first.
const STEPS_MAX: usize = 50;
/// The number of lines of each access log that a chart is made from.
const LOG_LINES_MAX: usize = 1_000;
/// The longest time that a chart of an access log covers.
const WINDOW_MILLIS: u64 = 300_000;
/// The number of points in that chart.
const POINTS: u64 = 30;

fn backend_href(cx: &Context, backend: &str) -> Option<String> {
    let BackendTarget::Job(name, _) = backend.parse::<Backend>().ok()?.place else { return None };
    Some(cx.href("/job", &[("name", name.as_str())]))
}

pub fn backend_link(cx: &Context, backend: &str) -> Text {
    backend_href(cx, backend).map_or_else(|| Text::code(backend), |href| Text::link(backend, href))
}

pub fn certificate(view: Option<&CertificateView>, now: Timestamp) -> Text {
    let Some(view) = view else { return Text::Muted("none".to_owned()) };
    match (&view.error, view.expires) {
        (Some(error), _) => Text::status(Tone::Bad, error),
        (None, None) => Text::status(Tone::Busy, "ordered"),
        (None, Some(expires)) if expires.0 <= now.0 => Text::status(Tone::Bad, "expired"),
        (None, Some(expires)) => match (expires.0 - now.0) / DAY_MILLIS {
            0..14 => Text::Status(Tone::Warning, format!("expires at {expires}")),
            days => Text::Status(Tone::Good, format!("expires in {days} days")),
        },
    }
}

pub async fn certificate_facts(cx: &Context, service: &RecordView, host: Option<&str>) -> Result<Vec<(String, Text)>> {
    let all: Vec<CertificateView> = cx.get("/v1/certificates").await?;
    let own = all.iter().find(|one| one.served_by == service.record.name && host.is_none_or(|host| one.host == host));
    let mut facts = vec![fact("Certificate", certificate(own, cx.now))];
    facts.extend(own.and_then(|one| one.renews).map(|at| fact("Next renewal", Text::plain(at))));
    Ok(facts)
}

/// Sets the page's status, and adds the path of a request and the charts.
pub async fn add_sections(cx: &Context, page: &mut Page, service: &RecordView, host: Option<&str>) -> Result<()> {
    let (name, query) = (service.record.name.as_str(), host.map(|host| format!("?host={}", segment(host))).unwrap_or_default());
    let history: ChainHistory = cx.get(&format!("/v1/chains/{}/history{query}", segment(name))).await?;
    let path = steps(&history.chain.links, &|backend| backend_href(cx, backend));
    let first = |tone: Tone, word: &str| {
        let (stage, step) = path.iter().find(|(_, step)| step.tone == tone)?;
        Some((tone, format!("{word}: {} {}", stage.to_lowercase(), step.title)))
    };
    let fault =
        first(Tone::Bad, "failing").or_else(|| first(Tone::Warning, "degraded")).or_else(|| first(Tone::Busy, "starting"));
    page.status = Some(fault.unwrap_or_else(|| (Tone::Good, "serving".to_owned())));
    page.add("Path of a request", vec![Block::Path(stages(path))]);
    if let Some(host) = host {
        page.add("Traffic", charts::history(cx, &[(ObjectKind::Site, host)]).await);
        return Ok(());
    }
    let logged = logged_requests(cx, service).await;
    let counted = history.samples.iter().filter_map(|one| Some((one.at.0, one.requests_per_minute? as f64))).collect();
    let connections = history.samples.iter().filter_map(|one| Some((one.at.0, one.connections? as f64))).collect();
    let all = [
        charts::of_samples("Requests", "/min", logged.unwrap_or(counted)),
        charts::of_samples("Open connections", "", connections),
    ];
    let all = Vec::from_iter(all.into_iter().flatten());
    page.add("Traffic", Vec::from_iter((!all.is_empty()).then_some(Block::Charts(all))));
    Ok(())
}

/// Groups consecutive steps of one stage.
fn stages(steps: Vec<(String, Step)>) -> Vec<(String, Vec<Step>)> {
    let mut all: Vec<(String, Vec<Step>)> = Vec::new();
    for (stage, step) in steps {
        match all.last_mut() {
            Some(last) if last.0 == stage => last.1.push(step),
            _ => all.push((stage, vec![step])),
        }
    }
    all
}

/// Returns the stage and the step of each hop. The instances of a backend share one step.
fn steps(hops: &[Hop], href: &dyn Fn(&str) -> Option<String>) -> Vec<(String, Step)> {
    let mut all = Vec::new();
    for group in hops.chunk_by(|one, next| one.part == next.part && one.name == next.name) {
        let Some(shown) = group.iter().find(|hop| hop.fault.is_some()).or(group.first()) else { continue };
        let working = group.iter().filter(|hop| hop.fault.is_none()).count();
        let own = match &shown.fault {
            Some(fault) => format!("{}: {fault}", shown.detail).trim_start_matches(": ").to_owned(),
            None => shown.detail.clone(),
        };
        let (tone, detail) = match (working, group.len()) {
            (0, _) => (status::hop_tone(shown), own),
            (_, 1) => (Tone::Good, own),
            (_, count) if working == count => (Tone::Good, format!("{count} instances")),
            (_, count) => (Tone::Warning, format!("{working} of {count} instances work; {own}")),
        };
        let href = href(&shown.name).filter(|_| shown.part == Part::Backend);
        all.push((format!("{:?}", shown.part), Step { tone, title: shown.name.clone(), detail, href }));
    }
    if all.len() > STEPS_MAX {
        let (rest, mut count) = (all.split_off(STEPS_MAX / 2), 0);
        for (stage, step) in rest {
            if step.tone != Tone::Good && all.len() + 1 < STEPS_MAX {
                all.push((stage, step));
            } else {
                count += 1;
            }
        }
        all.push(("Not shown".to_owned(), Step { title: format!("{count} more"), ..Step::default() }));
    }
    all
}

/// Returns the request rate of an Nginx from the end of its access logs, because it has no counter of all requests.
async fn logged_requests(cx: &Context, service: &RecordView) -> Option<Vec<(u64, f64)>> {
    let has_log = matches!(&service.record.spec, Spec::Lb(spec) if spec.engine == Engine::Nginx && spec.log);
    if !has_log || !cx.may("GET /v1/containers/x/logs") {
        return None;
    }
    let (mut times, mut start) = (Vec::new(), cx.now.0.saturating_sub(WINDOW_MILLIS));
    let names: Vec<String> = service.instances().filter(|runs| runs.serves).map(|runs| segment(runs.name.as_str())).collect();
    for name in names {
        let lines: Vec<LogLine> = cx.lines(&format!("/v1/containers/{name}/logs?tail={LOG_LINES_MAX}")).await.ok()?;
        if lines.len() >= LOG_LINES_MAX {
            start = start.max(lines.first()?.at.0);
        }
        times.extend(lines.iter().filter(|line| line.message.contains("] \"")).map(|line| line.at.0));
    }
    Some(rates(&times, start, cx.now.0))
}

/// Returns the events per minute in each whole interval between two times. Nginx writes its log once a second.
fn rates(times: &[u64], start: u64, end: u64) -> Vec<(u64, f64)> {
    let width = (end.saturating_sub(start) / POINTS).max(1).next_multiple_of(1_000);
    let point = |index: u64| {
        let count = times.iter().filter(|time| **time / width == index).count();
        ((index + 1) * width, count as f64 * 60_000.0 / width as f64)
    };
    (start.div_ceil(width)..end / width).map(point).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_path_is_shortened_and_keeps_its_broken_steps() {
        let broken = |name: &str| Hop::new(Part::Backend, name, "").with_fault(Some("refused".to_owned()));
        let mut hops = vec![Hop::new(Part::Backend, "job:web", ""); 999];
        hops.push(broken("job:web"));
        hops.extend((0..100).map(|number| Hop::new(Part::Backend, number, "")));
        hops.push(broken("job:api"));
        let path = stages(steps(&hops, &|_| None));
        assert_eq!(Vec::from_iter(path.iter().map(|stage| stage.0.as_str())), ["Backend", "Not shown"]);
        let all = &path[0].1;
        assert_eq!((all[0].tone, all[0].detail.as_str()), (Tone::Warning, "999 of 1000 instances work; refused"));
        assert!(all.len() < STEPS_MAX && all.iter().any(|step| step.tone == Tone::Bad && step.title == "job:api"));
    }

    #[test]
    fn incomplete_intervals_have_no_rate() {
        assert_eq!(rates(&[900, 1_000, 1_999, 3_100], 500, 3_500), [(2_000, 120.0), (3_000, 0.0)]);
        assert!(rates(&[], 9_000, 1_000).is_empty());
    }
}
