//! Offers: the services and checks that a container or job registers for service discovery. They are separate from the pod
//! template, because they can change while instances run.

use super::{HealthCheck, Probe, invalid_tags, is_default};
use crate::{Error, Name, Result, primitives::quantity::Span, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The services and checks that each instance registers for service discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Offers {
    /// The services, by name. The service `wordpress` resolves as `wordpress.consul`.
    #[serde(skip_serializing_if = "is_default")]
    pub services: BTreeMap<Name, Offer>,
    /// The checks, by name. While one of them fails, discovery sends no clients to the instance's services.
    #[serde(skip_serializing_if = "is_default")]
    pub checks: BTreeMap<Name, HealthCheck>,
}

/// A service that an instance registers for service discovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Offer {
    /// The service's port, at least 1.
    pub port: u16,
    /// Free text for clients, such as `primary` or a Traefik rule: at most 256 tags of 4096 bytes each, and 32 KiB together.
    #[serde(default, skip_serializing_if = "Vec::is_empty", serialize_with = "content::user_text")]
    pub tags: Vec<String>,
}

/// A change to the services or checks of a container or job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Offering")]
pub enum OfferChange {
    /// Adds or replaces a service.
    Service {
        /// The service's name.
        name: Name,
        /// The service's port and tags.
        offer: Offer,
    },
    /// Removes a service, or all services if no name is given.
    WithdrawService(Option<Name>),
    /// Adds or replaces a check.
    Check {
        /// The check's name.
        name: Name,
        /// The probe and its timing.
        check: HealthCheck,
    },
    /// Removes a check.
    WithdrawCheck(Name),
}

/// The maximum number of services, and separately of checks, per container or job.
const MAX_OFFERS: usize = 64;
/// The maximum length of the service name in a gRPC check, in bytes.
const GRPC_SERVICE_MAX: usize = 255;
/// The minimum interval of a check. It is bounded because each probe costs the container a connection.
const MIN_CHECK_INTERVAL: Span = Span::millis(100);

impl Offers {
    /// Returns these services and checks with the change applied. `owner` names the container or job in error messages.
    pub fn with_change(&self, offering: &OfferChange, owner: &str) -> Result<Self> {
        let mut fresh = self.clone();
        match offering.clone() {
            OfferChange::Service { name, offer } => {
                if offer.port == 0 {
                    return Err(Error::usage(format!("service {name} needs a port from 1 to 65535")));
                }
                if let Some(why) = invalid_tags(&offer.tags) {
                    return Err(Error::usage(format!("service {name}: {why}")));
                }
                fresh.services.insert(name, offer);
            }
            OfferChange::Check { name, check } => {
                let check = fresh.with_default_port(check);
                validate_check(&check).map_or(Ok(()), |why| Err(Error::usage(format!("check {name}: {why}"))))?;
                fresh.checks.insert(name, check);
            }
            OfferChange::WithdrawService(None) => fresh.services.clear(),
            OfferChange::WithdrawService(Some(name)) => {
                fresh.services.remove(&name).ok_or_else(|| Error::not_found(format!("{owner} offers no service {name}")))?;
            }
            OfferChange::WithdrawCheck(name) => {
                fresh.checks.remove(&name).ok_or_else(|| Error::not_found(format!("{owner} has no check {name}")))?;
            }
        }
        if fresh.services.len().max(fresh.checks.len()) > MAX_OFFERS {
            return Err(Error::usage(format!("{owner} can have at most {MAX_OFFERS} services and {MAX_OFFERS} checks")));
        }
        Ok(fresh)
    }
}

impl Offers {
    /// Returns an error message for each service with invalid tags. It is used for services that arrive as part of a whole spec.
    pub fn validate(&self) -> impl Iterator<Item = String> + '_ {
        self.services.iter().filter_map(|(name, offer)| Some(format!("service {name}: {}", invalid_tags(&offer.tags)?)))
    }

    /// Fills in the port of an HTTP check that has none, using the first service's port or else 80.
    fn with_default_port(&self, mut check: HealthCheck) -> HealthCheck {
        if let Probe::Http { port, .. } = &mut check.probe
            && *port == 0
        {
            *port = self.services.values().next().map_or(80, |offer| offer.port);
        }
        check
    }
}

/// Returns an error message if the check is invalid.
fn validate_check(check: &HealthCheck) -> Option<String> {
    let port = match &check.probe {
        Probe::Tcp(port) | Probe::Http { port, .. } | Probe::Grpc { port, .. } => Some(*port),
        Probe::Command(_) | Probe::Off => None,
    };
    match &check.probe {
        _ if port == Some(0) => Some("a port is a number from 1 to 65535".to_owned()),
        _ if check.interval < MIN_CHECK_INTERVAL => Some(format!("the shortest interval is {MIN_CHECK_INTERVAL}")),
        _ if check.retries == 0 => Some("the number of retries must be at least 1".to_owned()),
        Probe::Command(words) if words.is_empty() => Some("the command is empty".to_owned()),
        Probe::Http { options, .. } => options.validate(),
        Probe::Grpc { service, .. } if service.len() > GRPC_SERVICE_MAX => {
            Some(format!("the name of a gRPC service has at most {GRPC_SERVICE_MAX} bytes"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::parse("service", text).unwrap()
    }

    #[test]
    fn services_and_checks_are_added_and_removed() {
        let port = |port| Offer { port, tags: Vec::new() };
        let add = |text: &str, number| OfferChange::Service { name: name(text), offer: port(number) };
        let one = Offers::default().with_change(&add("web", 80), "c1").unwrap();
        let two = one.with_change(&add("web", 81), "c1").unwrap().with_change(&add("db", 5432), "c1").unwrap();
        assert_eq!(two.services, [(name("db"), port(5432)), (name("web"), port(81))].into());
        assert_eq!(two.with_change(&OfferChange::WithdrawService(None), "c1").unwrap(), Offers::default());
        let check = OfferChange::Check { name: name("up"), check: HealthCheck::new(Probe::Tcp(80)) };
        let checked = one.with_change(&check, "c1").unwrap();
        assert_eq!(checked.with_change(&OfferChange::WithdrawCheck(name("up")), "c1").unwrap(), one);
    }

    #[test]
    fn invalid_changes_are_rejected_with_a_reason() {
        let refused = |offering: OfferChange| Offers::default().with_change(&offering, "c1").unwrap_err().message;
        let check = |check: HealthCheck| OfferChange::Check { name: name("up"), check };
        let usual = HealthCheck::new(Probe::Tcp(80));
        for (offering, why) in [
            (
                OfferChange::Service { name: name("web"), offer: Offer { port: 0, tags: Vec::new() } },
                "service web needs a port from 1 to 65535",
            ),
            (OfferChange::WithdrawService(Some(name("web"))), "c1 offers no service web"),
            (OfferChange::WithdrawCheck(name("up")), "c1 has no check up"),
            (check(HealthCheck::new(Probe::Tcp(0))), "check up: a port is a number from 1 to 65535"),
            (check(HealthCheck { interval: Span::millis(1), ..usual.clone() }), "check up: the shortest interval is 100ms"),
            (check(HealthCheck { retries: 0, ..usual }), "check up: the number of retries must be at least 1"),
        ] {
            assert_eq!(refused(offering), why);
        }
    }
}
