//! Changes the backends and settings of a running load balancer.

use super::options::OptionArgs;
use crate::{
    command::certificates::{self, AcmeArgs},
    managed_service::{
        self,
        http_flags::{HttpArgs, TrustArgs},
        placement,
    },
    output::{message, request_chain},
    parser::flags::DryRunArgs,
    resource::{self, ResourceRef},
};
use api::{
    Error, Name, Result,
    resource::{Backend, Kind, Lb, frontend::backend::BackendTarget},
};
use clap::{Subcommand, ValueEnum};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Backends {
    /// Add backends to a load balancer, or change their weights
    ///
    /// Example: roost lb backends add ha1 web1:10.0.4.20:9000 service:wordpress
    Add {
        /// Name of the load balancer
        lb: Name,
        /// [NAME:]HOST:PORT, service:NAME[:PORT] or job:NAME[:PORT], each with an optional =WEIGHT and an optional https://,
        /// grpc:// or grpcs:// prefix
        #[arg(required = true)]
        backends: Vec<Backend>,
        #[command(flatten)]
        missing: crate::resource::put::MissingArgs,
        #[command(flatten)]
        change: DryRunArgs,
    },
    /// Remove backends from a load balancer
    ///
    /// Their open connections are not interrupted.
    ///
    /// Example: roost lb backends delete ha1 10.0.4.20:9000
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the load balancer
        lb: Name,
        /// Names or addresses of the backends
        #[arg(required = true)]
        backends: Vec<String>,
        #[command(flatten)]
        change: DryRunArgs,
    },
}

/// One setting of a load balancer with its new value.
pub struct SetArgs {
    /// The name of the load balancer.
    pub lb: Name,
    pub setting: Setting,
    /// The new value, or `none` to restore the default.
    pub value: String,
    pub ca: AcmeArgs,
    pub vip_provider: Option<String>,
    pub change: DryRunArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Setting {
    /// The balancing algorithm
    Mode,
    /// The host name to serve
    Url,
    /// File with the certificate and optionally its key, or several files as in site.crt,site.key. It takes effect once its key
    /// is set too
    Cert,
    /// File with the certificate's key
    Key,
    /// The e-mail address for an ACME certificate
    Acme,
    /// Number of worker processes or threads, 1 to 64
    Workers,
    /// DNS servers for backends outside the cluster, as in 192.0.2.1,192.0.2.2
    Resolvers,
    /// The HTTP path for backend health checks
    Check,
    /// The servers to run on, as in s1,s3
    Servers,
    /// A floating IP in front of the load balancer's servers
    Vip,
    /// on or off: send the PROXY protocol to backends
    ProxyProtocol,
    /// A path prefix to remove from requests
    StripPrefix,
    /// A header to set in each request, as in 'X-Team: blue'
    RequestHeader,
    /// A header to remove from each request
    RemoveRequestHeader,
    /// A header to set in each response
    ResponseHeader,
    /// A header to remove from each response
    RemoveResponseHeader,
    /// How long a client or a backend may be idle
    IdleTimeout,
    /// How long a backend may take to accept a connection
    ConnectTimeout,
    /// Addresses whose X-Forwarded-For and X-Forwarded-Proto headers are trusted
    #[value(alias = "trusted-proxies")]
    TrustedProxy,
    /// File with the CA certificates that verify TLS backends
    BackendCa,
    /// The name expected in the backends' certificates
    BackendName,
    /// on or off: write a log line for each request
    Log,
    /// Another image, or default for the one that this release builds. The load balancer restarts
    Image,
}

/// Runs `roost lb backends`.
pub async fn backends(client: &Client, command: Backends) -> Result<u8> {
    let (Backends::Add { lb: name, change, .. } | Backends::Delete { lb: name, change, .. }) = &command;
    let edit = |spec: &mut Lb| match &command {
        Backends::Add { backends, .. } => {
            backends.iter().for_each(|backend| add_backend(spec, backend.clone()));
            Ok(())
        }
        Backends::Delete { backends, .. } => {
            if let Some(text) = backends.iter().find(|text| !spec.backends.iter().any(|known| known.matches(text))) {
                return Err(Error::not_found(format!("{name} has no backend {text}")).hint(format!("see: roost show {name}")));
            }
            spec.backends.retain(|known| !backends.iter().any(|text| known.matches(text)));
            Ok(())
        }
    };
    let options = if let Backends::Add { missing, .. } = &command { missing.to_put_options(change) } else { change.into() };
    let code = managed_service::edit(client, ResourceRef { kind: Kind::Lb, name }, edit, options).await?;
    // Check for broken backends only if one was given by name, which is easy to mistype. Scripts add hundreds of addresses, and
    // each check probes all backends.
    if let Backends::Add { backends, .. } = &command
        && !change.dry_run
        && backends.iter().any(|backend| !matches!(backend.place, BackendTarget::Address(_)))
    {
        request_chain::warn_about_broken_backends(client, name, backends).await?;
    }
    Ok(code)
}

fn add_backend(spec: &mut Lb, backend: Backend) {
    match spec.backends.iter_mut().find(|known| known.place == backend.place) {
        Some(known) => *known = Backend { label: backend.label.or(known.label.take()), ..backend },
        None => spec.backends.push(backend),
    }
}

/// Runs `roost lb set` for one setting and its value.
pub async fn set(client: &Client, args: &SetArgs) -> Result<u8> {
    let name = &args.lb;
    if args.setting == Setting::Servers {
        let servers = placement::parse_servers(&args.value)?;
        return placement::set_servers(client, ResourceRef { kind: Kind::Lb, name }, &servers, &args.change).await;
    }
    if args.setting == Setting::Image {
        return placement::set_image::<Lb>(client, ResourceRef { kind: Kind::Lb, name }, &args.value, &args.change).await;
    }
    if args.setting == Setting::Vip {
        let wanted = placement::VipSetting { value: &args.value, provider: args.vip_provider.as_deref() };
        return placement::set_vip::<Lb>(client, ResourceRef { kind: Kind::Lb, name }, wanted, &args.change).await;
    }
    let code = managed_service::edit(client, ResourceRef { kind: Kind::Lb, name }, |spec| args.apply(spec), &args.change).await?;
    let (_, spec): (_, Lb) = resource::get(client, Kind::Lb, name).await?;
    match (args.setting, &spec.url) {
        _ if args.change.dry_run => {}
        (Setting::Cert, _) if spec.next_certificate.is_some() => {
            message::note(&format!("the certificate waits for its key: roost lb set {name} key <file>"))
        }
        (Setting::Key, _) if spec.next_key.is_some() => {
            message::note(&format!("the key waits for its certificate: roost lb set {name} cert <file>"))
        }
        (Setting::Acme | Setting::Url, Some(host)) if spec.acme.is_some() => {
            certificates::wait_until_issued(client, host).await?
        }
        _ => {}
    }
    Ok(code)
}

impl SetArgs {
    fn apply(&self, spec: &mut Lb) -> Result<()> {
        let value = Some(self.value.as_str()).filter(|value| *value != "none");
        let wrong = |right: &str| Error::usage(format!("{:?} is not a value for this setting: use {right}", self.value));
        let switch = || match value {
            Some("on") => Ok(true),
            Some("off") | None => Ok(false),
            Some(_) => Err(wrong("on or off")),
        };
        match self.setting {
            Setting::Mode => spec.mode = value.map(str::to_owned),
            Setting::Url => spec.url = value.map(parse_host).transpose()?,
            Setting::Cert | Setting::Key if value.is_none() => {
                (spec.tls, spec.next_certificate, spec.next_key) = (None, None, None)
            }
            Setting::Cert => certificates::stage_certificate(spec, &self.value)?,
            Setting::Key => spec.next_key = Some(managed_service::secret(certificates::read_pem(&self.value)?)),
            Setting::Acme => spec.acme = self.ca.to_acme(value)?,
            Setting::Workers => {
                spec.workers = value.filter(|value| *value != "auto").map(str::parse).transpose().map_err(|_| wrong("1 to 64"))?
            }
            Setting::Resolvers => {
                let all = value.iter().flat_map(|value| value.split([',', ' '])).map(str::parse);
                spec.resolvers = all.collect::<Result<_, _>>().map_err(|_| wrong("IPv4 addresses, as in 192.0.2.1,192.0.2.2"))?;
            }
            Setting::Servers | Setting::Vip | Setting::Image => {}
            Setting::Check => spec.check = value.map(str::to_owned),
            Setting::ProxyProtocol => spec.proxy_protocol = switch()?,
            Setting::Log => spec.log = switch()?,
            Setting::StripPrefix
            | Setting::RequestHeader
            | Setting::RemoveRequestHeader
            | Setting::ResponseHeader
            | Setting::RemoveResponseHeader
            | Setting::IdleTimeout
            | Setting::ConnectTimeout
            | Setting::TrustedProxy
            | Setting::BackendCa
            | Setting::BackendName => as_flag(self.setting, &self.value).apply(spec)?,
        }
        Ok(())
    }
}

/// Converts an HTTP setting of `lb set` and its value to the equivalent flag, such as `--idle-timeout`. For any other setting,
/// the result has no flag set.
fn as_flag(setting: Setting, value: &str) -> OptionArgs {
    let one = |own| (setting == own).then(|| value.to_owned());
    let list = |own| Vec::from_iter(one(own));
    let http = HttpArgs {
        request_header: list(Setting::RequestHeader),
        remove_request_header: list(Setting::RemoveRequestHeader),
        response_header: list(Setting::ResponseHeader),
        remove_response_header: list(Setting::RemoveResponseHeader),
        idle_timeout: one(Setting::IdleTimeout),
        connect_timeout: one(Setting::ConnectTimeout),
        trust: TrustArgs { trusted_proxy: list(Setting::TrustedProxy) },
        backend_ca: one(Setting::BackendCa),
        backend_name: one(Setting::BackendName),
        ..HttpArgs::default()
    };
    OptionArgs { strip_prefix: one(Setting::StripPrefix), http, site_option: Vec::new() }
}

/// Returns the host name of a URL. Fails if the URL has a path.
pub fn parse_host(url: &str) -> Result<String> {
    match wire::certificates::site::split_url(url) {
        (host, "") => Ok(host),
        (_, path) => Err(Error::usage(format!("a balancer serves a whole host name: leave out {path}, or use a web server"))),
    }
}
