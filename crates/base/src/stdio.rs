//! Text for whoever started this program. The macros of the standard library end the program when nobody takes it any more (`| head`).

use std::io::{self, ErrorKind, Write as _};

/// Writes to standard output. A reader that went away is not an error.
pub fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

/// Writes a line to standard error. That nobody takes it changes nothing about what was done.
pub fn note(line: &str) {
    let _ = writeln!(io::stderr().lock(), "{line}");
}
