//! Chooses the signal that stops a container.

use base::signals::number;
use nix::sys::signal::Signal;

/// Parses an image's stop signal, which defaults to `SIGTERM`. For a system container, the runtime translates `SIGTERM` into the
/// shutdown signal of its init system.
pub fn stop_signal(text: &str) -> Result<i32, String> {
    match text.trim() {
        "" => Ok(Signal::SIGTERM as i32),
        name => number(name).ok_or_else(|| format!("stop signal {name:?} is not a signal: write it as in SIGTERM or 15")),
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
