//! Validates `service publish` and `check publish`, and turns them into registrations.

use api::{
    Error, Result,
    spec::{HealthCheck, HttpOptions, invalid_tags},
    view::{ExternalCheck, ExternalCheckOptions, PublishRequest},
};
use discovery::{Check, Node, Probe, Registration, Request, Service, Tls};

/// The shortest interval of a check, in milliseconds.
const INTERVAL_MIN: u64 = 100;
/// The maximum size of a check's CA certificates, in bytes. They are sent to every discovery endpoint with each change of the
/// check's status.
const AUTHORITY_MAX: usize = 64 * 1024;

/// Validates a request and converts it to a service discovery registration. The request's host becomes a catalogue node, so a
/// failing check affects all services on that host.
pub fn registration(request: &PublishRequest) -> Result<Registration> {
    let PublishRequest { name, host, port, tags, options, .. } = request;
    let name = name.local();
    let node = Some(Node { name: host.clone(), address: host.clone(), ..Node::default() });
    let Some(kind) = &request.check else {
        let misplaced = (*options != ExternalCheckOptions::default()).then(|| "only a check has options".to_owned());
        if let Some(why) = invalid_tags(tags).or(misplaced) {
            return Err(Error::usage(format!("service {name}: {why}")));
        }
        let service = Service {
            node: host.clone(),
            id: format!("{name}:{port}"),
            name: name.to_string(),
            address: host.clone(),
            port: *port,
            tags: tags.clone(),
            ..Service::default()
        };
        return Ok(Registration { node, service: Some(service), ..Registration::default() });
    };
    let misplaced = (!tags.is_empty()).then(|| "only a service has tags".to_owned());
    let probe = misplaced.or_else(|| invalid_options(kind, options)).map_or_else(|| probe(kind, request), Err);
    let check = Check {
        node: host.clone(),
        id: name.to_string(),
        name: name.to_string(),
        probe: Some(probe.map_err(|why| Error::usage(format!("check {name}: {why}")))?),
        interval: options.interval.unwrap_or(HealthCheck::default_interval()).0,
        timeout: options.timeout.unwrap_or(HealthCheck::default_timeout()).0,
        ..Check::default()
    };
    Ok(Registration { node, checks: vec![check], ..Registration::default() })
}

fn invalid_options(kind: &ExternalCheck, options: &ExternalCheckOptions) -> Option<String> {
    let ExternalCheckOptions { method, headers, data, .. } = options.clone();
    let http = HttpOptions { method, headers, data, ..HttpOptions::default() };
    let has_tls_options = options.skip_verify || options.server_name.is_some() || options.authority.is_some();
    let rules = [
        (
            http != HttpOptions::default() && !matches!(kind, ExternalCheck::Http(_)),
            "only http checks have a method, headers and data",
        ),
        (options.tls && *kind == ExternalCheck::Tcp, "only http and grpc checks use TLS"),
        (has_tls_options && !options.tls, "the TLS options need TLS: use an https:// URL or --tls"),
        (options.skip_verify && options.authority.is_some(), "a CA file has no effect when verification is skipped"),
        (options.authority.as_ref().is_some_and(|text| text.len() > AUTHORITY_MAX), "the CA file is larger than 64 KiB"),
        (options.interval.is_some_and(|interval| interval.0 < INTERVAL_MIN), "the shortest interval is 100ms"),
        (options.timeout.is_some_and(|timeout| timeout.0 == 0), "the timeout must be longer than 0"),
    ];
    rules.into_iter().find(|(broken, _)| *broken).map(|(_, why)| why.to_owned()).or_else(|| http.validate())
}

fn probe(kind: &ExternalCheck, request: &PublishRequest) -> Result<Probe, String> {
    let options = request.options.clone();
    let address = format!("{}:{}", request.host, request.port);
    let (path, grpc) = match kind {
        ExternalCheck::Tcp => return Ok(Probe::Tcp(address)),
        ExternalCheck::Http(path) => (path.as_str(), None),
        ExternalCheck::Grpc(service) => ("", Some(service.clone())),
    };
    let url = format!("{}://{address}{path}", if options.tls { "https" } else { "http" });
    if !healthcheck::http::is_valid_url(&url) || !(path.is_empty() || path.starts_with('/')) {
        return Err("the host and the path do not make a valid URL".to_owned());
    }
    let authority = options.authority.as_deref().map(healthcheck::tls::certificates_only).transpose()?;
    Ok(Probe::Http(Request {
        url,
        method: options.method.unwrap_or_default(),
        headers: options.headers,
        body: options.data.unwrap_or_default(),
        grpc,
        tls: Box::new(Tls {
            skip_verify: options.skip_verify,
            server_name: options.server_name.unwrap_or_default(),
            authority: authority.unwrap_or_default(),
        }),
        no_redirects: false,
    }))
}
