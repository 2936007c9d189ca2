//! Finds the load balancers and sites in front of a job, and checks whether they can count its requests and wake it.

use crate::{
    resource::proxy::backends::{autoscaled::named_job, backend_service, proxy_records},
    workload::template::template_of,
};
use api::{
    ClusterState, Name,
    assignment::holders::HOLD_TIMEOUT,
    plan::Placement,
    resource::{
        Autoscaler, Backend, Record, Site, Spec,
        frontend::{
            backend::Scheme,
            proxy::{CONNECT_TIMEOUT, HttpOptions, IDLE_TIMEOUT},
        },
        lb::{Engine, Traffic},
        webserver::Destination,
    },
    spec::{NetworkMode, PodTemplate},
};

/// One backend of a load balancer, or the backend of one path of a site.
pub(super) struct Frontend<'a> {
    pub record: &'a Record,
    pub backend: Backend,
    /// The host name, the site and the path, if the record is a web server.
    site: Option<(&'a str, &'a Site, &'a str)>,
}

impl Frontend<'_> {
    pub fn engine(&self) -> Engine {
        if let Spec::Lb(lb) = &self.record.spec { lb.engine } else { Engine::Nginx }
    }

    /// Whether the proxy speaks plain HTTP/1 to the backend.
    pub fn is_plain_http(&self) -> bool {
        self.backend.scheme == Scheme::Http && !matches!(&self.record.spec, Spec::Lb(lb) if lb.protocol != Traffic::Http)
    }

    pub fn names(&self, state: &ClusterState, job: &Name) -> bool {
        named_job(state, &self.backend).is_some_and(|(named, _)| named.name == *job)
    }

    fn options(&self) -> HttpOptions {
        match (&self.record.spec, self.site) {
            (Spec::Lb(lb), _) => lb.http.clone(),
            (_, site) => site.map(|(_, site, path)| site.options(path)).unwrap_or_default(),
        }
    }

    fn title(&self) -> String {
        self.site.map_or_else(|| format!("load balancer {}", self.record.name), |(host, _, path)| format!("site {host}{path}"))
    }

    /// Returns why the job that this backend names cannot sleep behind it.
    fn obstacle(&self, job: &Name) -> Option<String> {
        let options = self.options();
        let is_probed = matches!(&self.record.spec, Spec::Lb(lb)
            if lb.protocol == Traffic::Tcp && lb.vip.as_ref().is_some_and(|vip| !vip.checks.is_empty()));
        // The connect timeout also covers a TLS handshake, and in HAProxy the first frame of HTTP/2.
        let scheme = self.backend.scheme;
        let has_handshake = scheme.is_tls() || scheme.is_grpc() && self.engine() == Engine::Haproxy;
        let seconds = HOLD_TIMEOUT.duration().as_secs();
        let why = if self.engine() == Engine::L4 {
            format!("runs in the kernel and cannot hold a connection while {job} starts: use haproxy")
        } else if is_probed {
            format!("passes the checks of its floating IP on as TCP connections, which would keep {job} awake")
        } else if options.idle_timeout.unwrap_or(IDLE_TIMEOUT).0 < HOLD_TIMEOUT.0 {
            format!("would give up on a request that waits for {job} to start: set its --idle-timeout to at least {seconds}s")
        } else if has_handshake && options.connect_timeout.unwrap_or(CONNECT_TIMEOUT).0 < HOLD_TIMEOUT.0 {
            format!("would give up on a handshake that waits for {job} to start: set its --connect-timeout to {seconds}s")
        } else {
            return None;
        };
        Some(format!("{} {why}", self.title()))
    }
}

/// Returns the backends of one load balancer or web server.
pub(super) fn frontends_of(record: &Record) -> Vec<Frontend<'_>> {
    let mut all = Vec::new();
    match &record.spec {
        Spec::Lb(lb) => all.extend(lb.backends.iter().map(|backend| Frontend { record, backend: backend.clone(), site: None })),
        Spec::Webserver(webserver) => {
            for (host, site) in &webserver.sites {
                for (path, to) in site.destinations() {
                    if let Destination::Backend(backend) = to {
                        all.push(Frontend { record, backend, site: Some((host.as_str(), site, path)) });
                    }
                }
                let services = site.auth_services().map(|service| service.backend);
                all.extend(services.map(|backend| Frontend { record, backend, site: Some((host.as_str(), site, "")) }));
            }
        }
        _ => {}
    }
    all
}

/// Returns the instances that run a record's HAProxy or Nginx. Those of its floating IP are in the host's network, and are left
/// out.
pub fn proxy_instances<'a>(state: &'a ClusterState, record: &Record) -> Vec<&'a Placement> {
    let is_proxy = |template: &PodTemplate| template.network != NetworkMode::Host;
    let mut all = Vec::new();
    for (name, _) in state.owners.iter().filter(|(_, (kind, owner))| *kind == record.spec.kind() && *owner == record.name) {
        if let Some((spec, plan)) = state.containers.get(name).zip(state.container_plans.get(name)) {
            all.extend(plan.placement.iter().filter(|_| is_proxy(&spec.template)));
        }
        if let Some((spec, plan)) = state.jobs.get(name).zip(state.job_plans.get(name)) {
            all.extend(plan.placements.iter().filter(|one| template_of(spec, one.revision).is_some_and(|own| is_proxy(own))));
        }
    }
    all
}

/// Returns the reasons why a rule's `requests` or `zero_after` cannot work for a job.
pub fn check_rule(state: &ClusterState, job: &Name, rule: &Autoscaler) -> Vec<String> {
    if rule.zero_after.is_some() {
        return sleep_obstacles(state, job);
    }
    let counts = |frontend: Frontend<'_>| frontend.engine() != Engine::L4 && frontend.names(state, job);
    if rule.requests.is_none() || proxy_records(state).flat_map(frontends_of).any(counts) {
        return Vec::new();
    }
    vec![no_proxy(job, "its requests cannot be counted")]
}

/// Returns why a job must not sleep now: some request to it would fail, or none could wake it.
pub fn sleep_obstacle(state: &ClusterState, job: &Name) -> Option<String> {
    sleep_obstacles(state, job).into_iter().next()
}

fn sleep_obstacles(state: &ClusterState, job: &Name) -> Vec<String> {
    let offers = |service: &Name| state.jobs.get(job).is_some_and(|spec| spec.offers.services.contains_key(service));
    let (mut reasons, mut is_named) = (Vec::new(), false);
    for frontend in proxy_records(state).flat_map(frontends_of) {
        if frontend.names(state, job) {
            is_named = true;
            reasons.extend(frontend.obstacle(job));
        } else if let Some(service) = backend_service(&frontend.backend).filter(offers) {
            let title = frontend.title();
            reasons.push(format!("{title} reaches {job} through the service {service}, which cannot wake it: use job:{job}"));
        }
    }
    if !is_named && reasons.is_empty() {
        reasons.push(no_proxy(job, "no request could wake it"));
    }
    reasons.dedup();
    reasons
}

fn no_proxy(job: &Name, consequence: &str) -> String {
    format!("no site and no haproxy or nginx load balancer has the backend job:{job}, so {consequence}")
}
