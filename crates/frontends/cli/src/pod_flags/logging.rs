//! Docker's logging flags. Roost stores logs in its own files, which `roost logs` reads from any server.

use crate::output::message;
use api::spec::Logging;
use clap::Args;
use dockermap::container::options::{self, DriverArg, OptionArg};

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

impl LoggingArgs {
    /// Converts the flags to the API type, and warns about options that have no effect.
    pub fn logging(&self) -> Logging {
        options::logging(self.log_driver, &self.log_opt, &mut message::note)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Bytes;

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
