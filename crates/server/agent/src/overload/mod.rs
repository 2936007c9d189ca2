//! Tells overload from failure on this server, and reports it as a problem with its cause.

pub mod evidence;
pub mod time_limit;
pub mod watch;
