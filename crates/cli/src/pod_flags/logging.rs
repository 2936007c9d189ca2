//! Docker's logging flags. Roost stores logs in its own files, which `roost logs` reads from any server.

use crate::output::message;
use api::{Bytes, Error, Result, spec::Logging};
use clap::Args;
use std::str::FromStr;

/// The flags that control how a container's log is stored.
#[derive(Args, Clone, Default)]
pub struct LoggingArgs {
    /// Log driver: json-file or local to store the log, journald to also send it to the server's journal, none to discard it
    #[arg(long, value_name = "DRIVER")]
    pub log_driver: Option<DriverArg>,
    /// Log option: max-size=10M and max-file=3 for the size and number of log files, tag=web for the identifier in the journal
    #[arg(long, value_name = "KEY=VALUE")]
    pub log_opt: Vec<OptionArg>,
}

/// The value of `--log-driver`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriverArg {
    /// Stores the output in Roost's log files.
    Files,
    /// Stores the output in Roost's log files and in the server's journal.
    Journald,
    /// Discards the output.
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
                "logs are not sent to {text:?}: use json-file, local, journald or none, and forward the output of roost logs -f <name>"
            ))),
        }
    }
}

/// One `--log-opt` option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionArg {
    /// The maximum size of a log file. `None` is Docker's "unlimited", for which Roost's own limit applies.
    Size(Option<Bytes>),
    /// The number of log files to keep.
    Files(u32),
    /// The container's identifier in the journal.
    Tag(String),
    /// A Docker option that Roost accepts but ignores.
    Ignored(String),
}

impl FromStr for OptionArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        /// The remaining options of Docker's `json-file` and `local` drivers, which control line format and buffering.
        const IGNORED_OPTIONS: [&str; 7] = ["compress", "labels", "labels-regex", "env", "env-regex", "mode", "max-buffer-size"];
        let wrong = || Error::usage(format!("{text:?} is not a log option: use max-size=10M or max-file=3"));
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
    /// Converts the flags to the API type, and warns about options that have no effect.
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
                    message::note(&format!("--log-opt {key} has no effect: lines are stored unchanged, with their timestamp"));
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
