//! The unpack helper as a standalone binary, for this crate's tests. In production it is a hidden command of the `roost` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    image::unpack::main(std::env::args_os().skip(1).collect())
}
