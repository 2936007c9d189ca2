//! Parses the target and the flags of `roost check add` and `roost check publish`.

use super::{CheckArgs, CheckKind, HostPortArg, PublishCheckArgs};
use crate::parser::values::PortNumberArg;
use api::{
    Error, Result,
    spec::{HttpOptions, Probe},
    view::{ExternalCheck, ExternalCheckOptions, PublishRequest},
};
use clap::Args;
use std::{collections::BTreeMap, path::PathBuf};

/// The flags for the request that a check sends.
#[derive(Args)]
pub struct RequestArgs {
    /// For http: a header to send
    #[arg(short = 'H', long, value_name = "NAME: VALUE")]
    header: Vec<String>,
    /// For http: the request method (default: GET, or POST with --data)
    #[arg(short = 'X', long, value_name = "METHOD")]
    method: Option<String>,
    /// For http: the request body to send
    #[arg(long, value_name = "TEXT")]
    data: Option<String>,
    /// For http and grpc: connect with TLS
    #[arg(long)]
    tls: bool,
}

/// The flags for how an external check verifies the server's certificate.
#[derive(Args)]
pub struct VerifyArgs {
    /// Do not verify the server's certificate
    #[arg(long)]
    tls_skip_verify: bool,
    /// Expect this name in the certificate instead of the host
    #[arg(long, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// Trust the CA certificates in this PEM file instead of those of the manager's machine
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

impl RequestArgs {
    fn http_options(&self) -> Result<HttpOptions> {
        let mut headers = BTreeMap::<String, String>::new();
        for line in &self.header {
            let invalid = || Error::usage(format!("{line:?} is not a header: write it as in \"Accept: text/plain\""));
            let (name, value) = line.split_once(':').ok_or_else(invalid)?;
            let value = value.trim();
            headers
                .entry(name.to_owned())
                .and_modify(|first| *first += &format!(", {value}"))
                .or_insert_with(|| value.to_owned());
        }
        let method = self.method.as_deref().or(self.data.as_ref().map(|_| "POST")).map(str::to_ascii_uppercase);
        Ok(HttpOptions { headers, method, data: self.data.clone(), ..HttpOptions::default() })
    }
}

/// The target of a health check, split into `https://`, `host:port` and `/path`.
struct Target<'a> {
    tls: bool,
    is_url: bool,
    authority: &'a str,
    path: String,
}

impl<'a> Target<'a> {
    fn parse(text: &'a str, kind: CheckKind, tls_flag: bool) -> Result<Self> {
        let wants_tls = tls_flag || matches!(kind, CheckKind::Https);
        let scheme = text.split_once("://").filter(|(scheme, _)| scheme.bytes().all(|byte| byte.is_ascii_alphabetic()));
        let tls = match scheme.map(|(scheme, _)| scheme.to_ascii_lowercase()).as_deref() {
            None => wants_tls,
            Some("https") => true,
            Some("http") if wants_tls => return Err(Error::usage("an http:// URL cannot be checked with TLS: write https://")),
            Some("http") => false,
            Some(other) => return Err(Error::usage(format!("{other}:// cannot be checked: use http:// or https://"))),
        };
        let rest = scheme.map_or(text, |(_, rest)| rest);
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if authority.contains('@') {
            return Err(Error::usage("the URL has a user name: send an Authorization header with --header instead"));
        }
        Ok(Self { tls, is_url: scheme.is_some(), authority, path: format!("/{}", path.strip_prefix('/').unwrap_or(path)) })
    }

    fn grpc_service(&self) -> String {
        self.path[1..].to_owned()
    }
}

/// Builds the request of `roost check publish` from a target such as `tcp 10.0.7.10:9000`, `http https://10.0.7.10/up` or
/// `grpc 10.0.7.10:50051/shop.Cart`.
pub fn external_check_request(args: PublishCheckArgs) -> Result<PublishRequest> {
    let target = Target::parse(&args.target, args.kind, args.request.tls)?;
    let has_port = target.authority.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let (place, check): (HostPortArg, _) = match args.kind {
        CheckKind::Command => return Err(Error::usage("a command needs a container to run in: use roost check add")),
        CheckKind::Tcp => (args.target.parse()?, ExternalCheck::Tcp),
        CheckKind::Grpc => (target.authority.parse()?, ExternalCheck::Grpc(target.grpc_service())),
        CheckKind::Http | CheckKind::Https if has_port => (target.authority.parse()?, ExternalCheck::Http(target.path)),
        CheckKind::Http | CheckKind::Https => {
            (format!("{}:{}", target.authority, if target.tls { 443 } else { 80 }).parse()?, ExternalCheck::Http(target.path))
        }
    };
    let HttpOptions { headers, method, data, .. } = args.request.http_options()?;
    let options = ExternalCheckOptions {
        tls: target.tls,
        skip_verify: args.verify.tls_skip_verify,
        server_name: args.verify.tls_server_name,
        authority: args.verify.ca_file.as_deref().map(crate::input::text).transpose()?,
        method,
        headers,
        data,
        interval: args.interval,
        timeout: args.timeout,
    };
    Ok(PublishRequest { name: args.check, host: place.host, port: place.port, check: Some(check), tags: Vec::new(), options })
}

/// Builds the probe of `roost check add`. Fails if an HTTP-only flag is used with another type of check.
pub fn probe_from_args(args: &CheckArgs) -> Result<Probe> {
    let asked = HttpOptions { status: args.status.clone(), body: args.body.clone(), ..args.request.http_options()? };
    let mut probe = parse_probe(args.kind, &args.what, args.request.tls)?;
    match &mut probe {
        Probe::Http { options, .. } => **options = HttpOptions { tls: options.tls, ..asked },
        _ if asked == HttpOptions::default() => {}
        _ => return Err(Error::usage("--status, --body, --header, --method and --data are for checks of the kind http")),
    }
    Ok(probe)
}

/// Parses a target such as `80`, `http://wiki.example:8080/up`, `wiki.example` or `/up`. Port 0 in the result means the service's
/// port.
fn parse_probe(kind: CheckKind, what: &str, tls: bool) -> Result<Probe> {
    match kind {
        CheckKind::Tcp | CheckKind::Command if tls => Err(Error::usage("--tls is for checks of the kinds http and grpc")),
        CheckKind::Tcp => Ok(Probe::Tcp(what.parse::<PortNumberArg>()?.0)),
        CheckKind::Http | CheckKind::Https => http_probe(Target::parse(what, kind, tls)?),
        CheckKind::Grpc => {
            let target = Target::parse(what, kind, tls)?;
            let port = target.authority.trim_start_matches(':').parse::<PortNumberArg>();
            let port = port.map_err(|error| error.hint("a grpc check takes PORT or PORT/SERVICE, as in 50051/shop.Cart"))?.0;
            Ok(Probe::Grpc { port, service: target.grpc_service(), tls: target.tls })
        }
        CheckKind::Command => crate::parser::shell_command::command(what)
            .map(Probe::Command)
            .ok_or_else(|| Error::usage(format!("a quote is not closed in {what:?}"))),
    }
}

fn http_probe(target: Target<'_>) -> Result<Probe> {
    let (host, port) = match target.authority.rsplit_once(':') {
        Some((host, port)) => (host, port.parse::<PortNumberArg>()?.0),
        None if target.authority.parse::<u16>().is_ok() => ("", target.authority.parse::<PortNumberArg>()?.0),
        None => (target.authority, if target.tls && target.is_url { 443 } else { 0 }),
    };
    let options = Box::new(HttpOptions { tls: target.tls, ..HttpOptions::default() });
    Ok(Probe::Http { port, path: target.path, host: (!host.is_empty()).then(|| host.to_owned()), options })
}

#[cfg(test)]
mod tests {
    use super::{super::format_probe, *};

    #[test]
    fn check_targets_are_parsed_in_their_usual_forms() {
        let probe = |kind, what: &str| parse_probe(kind, what, false);
        for (kind, what, expected) in [
            (CheckKind::Tcp, "80", "tcp 80"),
            (CheckKind::Http, "mywordpress.org", "http http://mywordpress.org:0/"),
            (CheckKind::Http, "http://wiki.example:8080/up?x=1", "http http://wiki.example:8080/up?x=1"),
            (CheckKind::Http, "/up", "http :0/up"),
            (CheckKind::Http, "8080/up", "http :8080/up"),
            (CheckKind::Http, "https://a", "http https://a:443/"),
            (CheckKind::Https, ":8443/up", "http https://:8443/up"),
            (CheckKind::Grpc, "50051", "grpc 50051"),
            (CheckKind::Grpc, "50051/shop.Cart", "grpc 50051/shop.Cart"),
            (CheckKind::Command, "test -e '/up'", "test -e /up"),
        ] {
            assert_eq!(format_probe(&probe(kind, what).unwrap()), expected, "{what}");
        }
        let error = probe(CheckKind::Tcp, "80.").unwrap_err().message;
        assert_eq!(error, "\"80.\" is not a port: leave out the full stop, as in 80");
        assert!(probe(CheckKind::Command, "echo 'a").is_err() && probe(CheckKind::Http, "a:0").is_err());
        assert!(probe(CheckKind::Https, "http://a").is_err() && probe(CheckKind::Http, "ftp://a").is_err());
    }
}
