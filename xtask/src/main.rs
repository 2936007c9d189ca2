//! Development tasks that are not part of the product.

mod affected;
mod tidy;

use std::{env, path::PathBuf, process::ExitCode};
use tidy::Mode;

const USAGE: &str = "usage: cargo xtask tidy [--accept [--grow]]
       cargo xtask affected [<commit>]

  tidy              check imports, sizes, banned text, undeclared files, licences and documents against the repository's rules
  tidy --accept     lower the entries of xtask/ratchet.txt that have shrunk, remove those that have vanished
  tidy --accept --grow   also accept what is new or has grown: only with a reason, in a commit of its own
  affected          print the arguments for cargo that select what the changes since a commit can affect
";

/// The exit code when the check reports findings.
const EXIT_FINDINGS: u8 = 1;
/// The exit code for invalid usage, or when a file cannot be read or written.
const EXIT_ERROR: u8 = 2;

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if let ["affected"] | ["affected", _] = arguments[..] {
        return print_affected(arguments.get(1).copied());
    }
    let Some(mode) = parse_mode(&arguments) else {
        eprint!("{USAGE}");
        return ExitCode::from(EXIT_ERROR);
    };
    match tidy::run(&workspace_root(), mode) {
        Ok(report) => {
            print!("{report}");
            if report.findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FINDINGS) }
        }
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::from(EXIT_ERROR)
        }
    }
}

fn print_affected(since: Option<&str>) -> ExitCode {
    match affected::run(&workspace_root(), since) {
        Ok(arguments) => {
            print!("{arguments}");
            ExitCode::SUCCESS
        }
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::from(EXIT_ERROR)
        }
    }
}

fn parse_mode(arguments: &[&str]) -> Option<Mode> {
    match arguments {
        ["tidy"] => Some(Mode::Check),
        ["tidy", "--accept"] => Some(Mode::Accept),
        ["tidy", "--accept", "--grow"] | ["tidy", "--grow", "--accept"] => Some(Mode::AcceptGrowth),
        _ => None,
    }
}

/// Returns the workspace root: this package's parent directory when run by cargo, and otherwise the current directory.
fn workspace_root() -> PathBuf {
    env::var_os("CARGO_MANIFEST_DIR").map_or_else(|| PathBuf::from("."), |package| PathBuf::from(package).join(".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_needs_accept() {
        assert_eq!(parse_mode(&["tidy"]), Some(Mode::Check));
        assert_eq!(parse_mode(&["tidy", "--accept"]), Some(Mode::Accept));
        assert_eq!(parse_mode(&["tidy", "--grow", "--accept"]), Some(Mode::AcceptGrowth));
        for wrong in [&[][..], &["tidy", "--grow"], &["tidy", "now"], &["clean"]] {
            assert_eq!(parse_mode(wrong), None, "{wrong:?}");
        }
    }
}
