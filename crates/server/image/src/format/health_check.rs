//! Reads an image's health check from `Healthcheck` and `Shell`, Docker's extensions to the image configuration.

use model::{
    Span,
    spec::{HealthCheck, Probe},
};
use serde::{Deserialize, Serialize};

/// The default interval and timeout of a health check (Dockerfile reference, `HEALTHCHECK`).
const DEFAULT_TIME: Span = Span::seconds(30);
/// Docker's default number of consecutive failures that mark a container unhealthy.
const DEFAULT_RETRIES: u32 = 3;
/// The default shell for a `CMD-SHELL` health check, if the image configures none.
const DEFAULT_SHELL: [&str; 2] = ["/bin/sh", "-c"];

/// The `Healthcheck` object of an image configuration. Durations are in nanoseconds, and values of 0 or less mean unset.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Healthcheck {
    /// The test: `["NONE"]`, `["CMD", args…]` or `["CMD-SHELL", command]`.
    test: Option<Vec<String>>,
    interval: i64,
    timeout: i64,
    start_period: i64,
    #[serde(default)]
    start_interval: i64,
    retries: i64,
}

impl Healthcheck {
    /// Converts this to a Roost health check. `None` if there is no test, or if it disables the base image's check.
    pub fn to_health_check(&self, shell: &[String]) -> Option<HealthCheck> {
        let (form, words) = self.test.as_deref()?.split_first()?;
        let command = match form.as_str() {
            "CMD" => words.to_vec(),
            "CMD-SHELL" if shell.is_empty() => {
                DEFAULT_SHELL.into_iter().map(str::to_owned).chain(words.iter().cloned()).collect()
            }
            "CMD-SHELL" => shell.iter().chain(words).cloned().collect(),
            _ => return None,
        };
        let retries = u32::try_from(self.retries).ok().filter(|retries| *retries > 0);
        (!words.is_empty()).then(|| HealthCheck {
            interval: span(self.interval).unwrap_or(DEFAULT_TIME),
            timeout: span(self.timeout).unwrap_or(DEFAULT_TIME),
            retries: retries.unwrap_or(DEFAULT_RETRIES),
            start_period: span(self.start_period).unwrap_or_default(),
            start_interval: span(self.start_interval),
            ..HealthCheck::new(Probe::Command(command))
        })
    }
}

/// Parses a health check from the `roost.check` image label: `tcp 80`, `http 80 /path` or `grpc 80 service`. Roost's build
/// recipes need this label because Docker's `Healthcheck` supports only commands.
pub fn parse_label(text: &str) -> Option<HealthCheck> {
    let mut words = text.splitn(3, ' ');
    let (form, port, path) = (words.next()?, words.next()?.parse().ok()?, words.next());
    let probe = match (form, path) {
        ("tcp", None) => Probe::Tcp(port),
        ("http", Some(path)) if path.starts_with('/') => Probe::http(port, path),
        ("grpc", service) => Probe::Grpc { port, service: service.unwrap_or_default().to_owned(), tls: false },
        _ => return None,
    };
    (port > 0).then(|| HealthCheck::new(probe))
}

/// Converts nanoseconds to a `Span` of at least one millisecond, the type's resolution. `None` if the value is not positive.
fn span(nanoseconds: i64) -> Option<Span> {
    u64::try_from(nanoseconds).ok().filter(|time| *time > 0).map(|time| Span((time / 1_000_000).max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str, shell: &[&str]) -> Option<HealthCheck> {
        let shell: Vec<String> = shell.iter().map(|word| (*word).to_owned()).collect();
        model::json::from_str::<Healthcheck>(json).unwrap().to_health_check(&shell)
    }

    fn command(json: &str, shell: &[&str]) -> Vec<String> {
        match read(json, shell).unwrap().probe {
            Probe::Command(words) => words,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_forms_of_a_test() {
        assert_eq!(command(r#"{"Test":["CMD","curl","-f","x"]}"#, &["/bin/bash", "-c"]), ["curl", "-f", "x"]);
        assert_eq!(command(r#"{"Test":["CMD-SHELL","a || b"]}"#, &[]), ["/bin/sh", "-c", "a || b"]);
        assert_eq!(command(r#"{"Test":["CMD-SHELL","a"]}"#, &["/bin/bash", "-ec"]), ["/bin/bash", "-ec", "a"]);
        for none in [
            r#"{}"#,
            r#"{"Test":null}"#,
            r#"{"Test":[]}"#,
            r#"{"Test":["NONE"]}"#,
            r#"{"Test":["CMD"]}"#,
            r#"{"Test":["X","y"]}"#,
        ] {
            assert_eq!(read(none, &[]), None, "{none}");
        }
    }

    #[test]
    fn labels_of_recipes() {
        assert_eq!(parse_label("tcp 5432").unwrap().probe, Probe::Tcp(5432));
        let http = Probe::http(80, "/a b");
        assert_eq!(parse_label("http 80 /a b").unwrap().probe, http);
        for none in ["", "tcp", "tcp x", "tcp 0", "tcp 80 /", "http 80", "http 80 x", "command [\"x\"]"] {
            assert_eq!(parse_label(none), None, "{none}");
        }
    }

    #[test]
    fn times_are_as_given_or_dockers() {
        let said =
            read(r#"{"Test":["CMD","x"],"Interval":5000000000,"Timeout":1,"StartPeriod":90000000000,"Retries":2}"#, &[]).unwrap();
        assert_eq!((said.interval, said.timeout), (Span::seconds(5), Span::millis(1)));
        assert_eq!((said.start_period, said.retries), (Span::seconds(90), 2));
        let silent = read(r#"{"Test":["CMD","x"],"Interval":-1,"Retries":0}"#, &[]).unwrap();
        assert_eq!((silent.interval, silent.timeout), (Span::seconds(30), Span::seconds(30)));
        assert_eq!((silent.start_period, silent.retries), (Span(0), 3));
    }
}
