//! Docker's flags about logs. Roost keeps them itself, in files of its own, which `roost logs` reads wherever they are.

use crate::output::message;
use api::{Bytes, Error, Result, spec::Logging};
use clap::Args;
use std::str::FromStr;

/// How its log is kept.
#[derive(Args, Clone, Default)]
pub struct LoggingArgs {
    /// json-file or local: its log is kept; journald: it also goes to the server's journal; none: it is not kept
    #[arg(long, value_name = "DRIVER")]
    pub log_driver: Option<DriverArg>,
    /// Size of its log's files, and how many are kept: max-size=10M, max-file=3; its identifier in the journal: tag=web
    #[arg(long, value_name = "KEY=VALUE")]
    pub log_opt: Vec<OptionArg>,
}

/// A log driver, as docker calls it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverArg {
    /// Roost's own log.
    Files,
    /// Roost's own log, and the server's journal.
    Journald,
    /// None.
    Off,
}

impl FromStr for DriverArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        match text {
            "json-file" | "local" => Ok(Self::Files),
            "journald" => Ok(Self::Journald),
            "none" => Ok(Self::Off),
            _ => Err(Error::usage(format!(
                "logs are not sent to {text:?}: use json-file, local, journald or none, and hand on what roost logs -f says"
            ))),
        }
    }
}

/// An option of a log driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionArg {
    /// Largest size of a file; none: as large as it gets, which is Roost's own limit.
    Size(Option<Bytes>),
    /// How many there are.
    Files(u32),
    /// Its identifier in the journal.
    Tag(String),
    /// It changes nothing here.
    Ignored(String),
}

impl FromStr for OptionArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        /// What else docker's own two drivers take, about how lines look and when they are written.
        const IGNORED_OPTIONS: [&str; 7] = ["compress", "labels", "labels-regex", "env", "env-regex", "mode", "max-buffer-size"];
        let wrong = || Error::usage(format!("{text:?} is not an option of logs: use max-size=10M or max-file=3"));
        let (key, value) = text.split_once('=').ok_or_else(wrong)?;
        match key {
            "max-size" if value == "-1" => Ok(Self::Size(None)),
            "max-size" => value.parse().map(|size| Self::Size(Some(size))).map_err(|_| wrong()),
            "max-file" => value.parse().map(Self::Files).map_err(|_| wrong()),
            "tag" => Ok(Self::Tag(value.to_owned())),
            key if IGNORED_OPTIONS.contains(&key) => Ok(Self::Ignored(key.to_owned())),
            _ => Err(wrong()),
        }
    }
}

impl LoggingArgs {
    /// As the API wants it.
    pub fn logging(&self) -> Logging {
        let journald = self.log_driver == Some(DriverArg::Journald);
        let mut logging = Logging { off: self.log_driver == Some(DriverArg::Off), journald, ..Logging::default() };
        for option in &self.log_opt {
            match option {
                OptionArg::Size(size) => logging.file_size = *size,
                OptionArg::Files(files) => logging.files = Some(*files),
                OptionArg::Tag(tag) if journald => logging.tag = Some(tag.clone()),
                OptionArg::Tag(_) => message::note("--log-opt tag has no effect without --log-driver journald"),
                OptionArg::Ignored(key) => {
                    message::note(&format!("--log-opt {key} has no effect: lines are kept as they are said, with their time"));
                }
            }
        }
        logging
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_drivers_and_their_options_as_docker_writes_them() {
        let logging = |driver: Option<&str>, options: &[&str]| {
            let log_opt = options.iter().map(|option| option.parse().unwrap()).collect();
            LoggingArgs { log_driver: driver.map(|driver| driver.parse().unwrap()), log_opt }.logging()
        };
        assert_eq!(logging(Some("json-file"), &["max-size=-1", "tag=x"]), Logging::default());
        assert_eq!(
            logging(Some("none"), &["max-size=10m", "max-file=5"]),
            Logging { off: true, file_size: Some(Bytes(10 << 20)), files: Some(5), ..Logging::default() }
        );
        assert!("syslog".parse::<DriverArg>().unwrap_err().message.contains("roost logs -f"));
        for bad in ["max-size", "max-size=x", "max-file=-1", "syslog-address=udp://1.2.3.4:1111"] {
            assert!(bad.parse::<OptionArg>().is_err(), "{bad}");
        }
    }
}
