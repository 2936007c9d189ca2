//! Which signal asks a container to stop. Pure.

use base::signals::number;
use nix::sys::signal::Signal;

/// The signal that asks a container to stop: the image's, else `SIGTERM`. To a whole system that means what its init understands: the
/// runtime knows them.
pub fn stop_signal(text: &str) -> Result<i32, String> {
    match text.trim() {
        "" => Ok(Signal::SIGTERM as i32),
        name => number(name).ok_or_else(|| format!("stop signal {name:?} is not a signal: as in SIGTERM or 15")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stop_signal_comes_from_the_image_and_defaults_to_sigterm() {
        assert_eq!(stop_signal(""), Ok(15));
        assert_eq!(stop_signal("SIGQUIT"), Ok(3));
        assert_eq!(stop_signal("SIGRTMIN+3"), Ok(37));
        assert!(stop_signal("SIGNO").unwrap_err().contains("SIGNO"));
    }
}
