//! Flags about how health is found out.

use api::{
    Error, Result, Span,
    spec::{self, CheckTiming, HealthCheck, Probe},
};
use clap::Args;

/// Health checks.
#[derive(Args, Clone, Default)]
pub struct HealthArgs {
    /// Healthy when this command exits 0 in the container
    #[arg(long, value_name = "COMMAND", group = "check")]
    pub health_cmd: Option<String>,
    /// Healthy when this TCP port accepts
    #[arg(long, value_name = "PORT", group = "check")]
    pub health_tcp: Option<u16>,
    /// Healthy when this answers: 80, 80/path
    #[arg(long, value_name = "PORT[/PATH]", group = "check")]
    pub health_http: Option<String>,
    /// Healthy when it runs, whatever the image says about its health
    #[arg(long, group = "check")]
    pub no_healthcheck: bool,
    /// Time between two checks, the image's own included
    #[arg(long, value_name = "DURATION")]
    pub health_interval: Option<Span>,
    /// Time a check may take
    #[arg(long, value_name = "DURATION")]
    pub health_timeout: Option<Span>,
    /// Failures in a row that make it unhealthy
    #[arg(long, value_name = "COUNT")]
    pub health_retries: Option<u32>,
    /// Time after its start in which failures do not count
    #[arg(long, value_name = "DURATION")]
    pub health_start_period: Option<Span>,
    /// Time between two checks until it has been healthy once; 50ms when absent
    #[arg(long, value_name = "DURATION")]
    pub health_start_interval: Option<Span>,
    /// Longest time until it must be healthy
    #[arg(long, value_name = "DURATION")]
    pub healthy_deadline: Option<Span>,
}

impl HealthArgs {
    /// The check, if one is asked for.
    pub fn check(&self) -> Result<Option<HealthCheck>> {
        Ok(self.probe()?.map(|probe| self.pace().apply_to(HealthCheck::new(probe))))
    }

    /// When it is tried: the one that is asked for, else the image's own.
    pub const fn pace(&self) -> CheckTiming {
        CheckTiming {
            interval: self.health_interval,
            timeout: self.health_timeout,
            retries: self.health_retries,
            start_period: self.health_start_period,
            start_interval: self.health_start_interval,
        }
    }

    /// A start period is time to become healthy in.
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
