//! Writes to standard output and standard error without panicking. `println!` and `eprintln!` panic when the reader has gone, as
//! with `| head`.

use std::io::{self, ErrorKind, Write as _};

/// Writes text to standard output. A broken pipe is not an error.
pub fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

/// Writes a line to standard error. Write errors are ignored, because they do not change the command's outcome.
pub fn note(line: &str) {
    let _ = writeln!(io::stderr().lock(), "{line}");
}
