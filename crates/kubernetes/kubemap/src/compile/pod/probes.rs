//! Compiles a container's probes and lifecycle hooks.

use api::Span;
use api::spec::{ContainerHook, ContainerHooks, HealthCheck, HttpOptions, Probe, Probes};
use serde_json::Value;

use super::context::Pod;
use crate::compile::read::{items, number, port, seconds, text, texts};

/// The time between probes until the first success. Roost's default is too short for probes that start a database client.
const START_INTERVAL: Span = Span::millis(500);

pub(super) fn probes(pod: &mut Pod<'_>, container: &Value, at: &str) -> Probes {
    let [startup, readiness, liveness] = ["startupProbe", "readinessProbe", "livenessProbe"].map(|field| {
        let source = container.get(field)?;
        let probe = action(pod, source, container, &format!("{at}.{field}"))?;
        Some(HealthCheck {
            interval: seconds(&source["periodSeconds"]).unwrap_or(Span::seconds(10)),
            timeout: seconds(&source["timeoutSeconds"]).unwrap_or(Span::seconds(1)),
            retries: number(&source["failureThreshold"]).unwrap_or(3),
            successes: number(&source["successThreshold"]).filter(|count| *count > 1),
            initial_delay: seconds(&source["initialDelaySeconds"]).unwrap_or_default(),
            start_interval: Some(START_INTERVAL),
            ..HealthCheck::new(probe)
        })
    });
    Probes { startup, readiness, liveness }
}

pub(super) fn hooks(pod: &mut Pod<'_>, container: &Value, at: &str) -> ContainerHooks {
    let [post_start, pre_stop] = ["postStart", "preStop"].map(|field| {
        let source = container["lifecycle"].get(field)?;
        if let Some(time) = seconds(&source["sleep"]["seconds"]) {
            return Some(ContainerHook::Sleep(time));
        }
        match action(pod, source, container, &format!("{at}.lifecycle.{field}"))? {
            Probe::Command(words) => Some(ContainerHook::Command(words)),
            Probe::Http { port, path, host, mut options } => {
                options.headers.extend(host.map(|host| ("Host".to_owned(), host)));
                Some(ContainerHook::Http { port, path, options })
            }
            _ => None,
        }
    });
    ContainerHooks { post_start, pre_stop }
}

fn action(pod: &mut Pod<'_>, handler: &Value, container: &Value, at: &str) -> Option<Probe> {
    if let Some(exec) = handler.get("exec") {
        return Some(Probe::Command(texts(&exec["command"])));
    }
    let (kind, source) = ["httpGet", "tcpSocket", "grpc"].into_iter().find_map(|kind| Some((kind, handler.get(kind)?)))?;
    let named = items(&container["ports"]).find(|one| one["name"] == source["port"]);
    let Some(port) = port(named.map_or(&source["port"], |one| &one["containerPort"])) else {
        pod.warn(at, &format!("has no effect: the container has no port {}", source["port"]));
        return None;
    };
    Some(match kind {
        "httpGet" => request(source, port),
        "grpc" => Probe::Grpc { port, service: text(&source["service"]).to_owned(), tls: false },
        _ => Probe::Tcp(port),
    })
}

fn request(source: &Value, port: u16) -> Probe {
    let (mut host, mut options) = (None, HttpOptions { tls: source["scheme"] == "HTTPS", ..HttpOptions::default() });
    for header in items(&source["httpHeaders"]) {
        let (name, value) = (text(&header["name"]), text(&header["value"]).trim());
        if name.eq_ignore_ascii_case("host") {
            host = Some(value.to_owned());
        } else {
            let entry = options.headers.entry(name.to_owned());
            entry.and_modify(|earlier| earlier.push_str(", ")).or_default().push_str(value);
        }
    }
    let path = text(&source["path"]);
    Probe::Http { port, path: format!("/{}", path.strip_prefix('/').unwrap_or(path)), host, options: Box::new(options) }
}
