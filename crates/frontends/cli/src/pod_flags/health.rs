//! The flags for a container's health check.

use api::{
    Error, Result, Span,
    spec::{self, CheckTiming, HealthCheck, Probe},
};
use clap::Args;

/// The flags that define a health check and its timing.
#[derive(Args, Clone, Default)]
pub struct HealthArgs {
    /// Check health by running this command in the container; exit code 0 is healthy
    #[arg(long, value_name = "COMMAND", group = "check")]
    pub health_cmd: Option<String>,
    /// Check health by connecting to this TCP port
    #[arg(long, value_name = "PORT", group = "check")]
    pub health_tcp: Option<u16>,
    /// Check health with an HTTP request to this port and path: 80, 80/path
    #[arg(long, value_name = "PORT[/PATH]", group = "check")]
    pub health_http: Option<String>,
    /// Disable the image's health check; the container is healthy whenever it runs
    #[arg(long, group = "check")]
    pub no_healthcheck: bool,
    /// Interval between health checks; also applies to the image's own check
    #[arg(long, value_name = "DURATION")]
    pub health_interval: Option<Span>,
    /// Timeout for one health check
    #[arg(long, value_name = "DURATION")]
    pub health_timeout: Option<Span>,
    /// Number of consecutive failures after which the container is unhealthy
    #[arg(long, value_name = "COUNT")]
    pub health_retries: Option<u32>,
    /// Time after the start during which failures do not count
    #[arg(long, value_name = "DURATION")]
    pub health_start_period: Option<Span>,
    /// Interval between health checks until the first success (default: 50ms)
    #[arg(long, value_name = "DURATION")]
    pub health_start_interval: Option<Span>,
    /// Maximum time for the container to become healthy
    #[arg(long, value_name = "DURATION")]
    pub healthy_deadline: Option<Span>,
}

impl HealthArgs {
    /// Returns the health check that the flags define, if any.
    pub fn check(&self) -> Result<Option<HealthCheck>> {
        Ok(self.probe()?.map(|probe| self.timing().apply_to(HealthCheck::new(probe))))
    }

    /// Returns the timing flags. They apply to the check from the flags or, without one, to the image's check.
    pub const fn timing(&self) -> CheckTiming {
        CheckTiming {
            interval: self.health_interval,
            timeout: self.health_timeout,
            retries: self.health_retries,
            start_period: self.health_start_period,
            start_interval: self.health_start_interval,
        }
    }

    /// Returns the time within which the container must become healthy: `--healthy-deadline`, or else the default deadline plus
    /// the start period.
    pub fn deadline(&self) -> Span {
        let usual = spec::default_healthy();
        self.healthy_deadline.unwrap_or_else(|| self.health_start_period.map_or(usual, |start| Span(start.0 + usual.0)))
    }

    fn probe(&self) -> Result<Option<Probe>> {
        Ok(if let Some(command) = &self.health_cmd {
            Some(Probe::Command(vec!["/bin/sh".to_owned(), "-c".to_owned(), command.clone()]))
        } else if let Some(port) = self.health_tcp {
            Some(Probe::Tcp(port))
        } else if let Some(text) = &self.health_http {
            Some(parse_http_probe(text)?)
        } else {
            self.no_healthcheck.then_some(Probe::Off)
        })
    }
}

fn parse_http_probe(text: &str) -> Result<Probe> {
    let (port, path) = text.split_once('/').unwrap_or((text, ""));
    let wrong = |_| Error::usage(format!("{text:?} is not an HTTP check: write a port and a path, as in 80/health"));
    Ok(Probe::http(port.parse().map_err(wrong)?, format!("/{path}")))
}
