//! `roost hosts`: edits one marked block in this machine's hosts file. Everything outside the block is preserved byte for byte.

use crate::{client::change::print_planned_action, parser::flags::DryRunArgs};
use api::{Error, Result, spec::validate};
use clap::{Args, Subcommand};
use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write as _},
    net::IpAddr,
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
};
use wire::certificates::site::split_url;

const BEGIN: &str = "# BEGIN Roost";
const END: &str = "# END Roost";

#[derive(Subcommand)]
pub enum Command {
    /// Make a host name resolve to an address on this machine
    ///
    /// Example: roost hosts add myminio.org 10.0.4.100
    Add {
        /// The host name
        url: String,
        /// The IP address that the host name resolves to
        ip: IpAddr,
        #[command(flatten)]
        file: FileArgs,
    },
    /// Remove a host name that was added with `hosts add`
    ///
    /// Example: roost hosts delete myminio.org
    #[command(visible_alias = "rm")]
    Delete {
        /// The host name
        url: String,
        #[command(flatten)]
        file: FileArgs,
    },
}

#[derive(Args)]
pub struct FileArgs {
    /// The hosts file
    #[arg(long, env = "ROOST_HOSTS_FILE", default_value = "/etc/hosts")]
    file: PathBuf,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Runs a `roost hosts` subcommand.
pub fn run(command: Command) -> Result<u8> {
    let (host, address, FileArgs { file, change }) = match command {
        Command::Add { url, ip, file } => (split_url(&url).0, Some(ip), file),
        Command::Delete { url, file } => (split_url(&url).0, None, file),
    };
    validate::check(validate::hosts(std::slice::from_ref(&host), ""))?;
    let failed = |error: io::Error| Error::failed(format!("cannot change {}: {error}", file.display()));
    let real = fs::canonicalize(&file).map_err(failed)?;
    // Lock the directory, because the hosts file itself is replaced by a new file.
    let directory = real.parent().unwrap_or(Path::new("/"));
    let _lock = File::open(directory).and_then(|open| open.lock().map(|()| open)).map_err(failed)?;
    let before = fs::read(&real).map_err(failed)?;
    match edit_block(&before, &host, address)? {
        after if after == before => Ok(0),
        _ if change.dry_run => print_planned_action(&format!("change {host} in {}", file.display())),
        after => replace_file(&real, directory, &after).map(|()| 0).map_err(failed),
    }
}

/// Returns the hosts file with the entry for `host` set to `address`, or removed if that is `None`. If Roost's marked block is
/// missing, it is added at the top, because the first entry for a name wins and the last line may lack a newline.
fn edit_block(text: &[u8], host: &str, address: Option<IpAddr>) -> Result<Vec<u8>> {
    let lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();
    let find = |mark: &str| lines.iter().position(|line| line.trim_ascii() == mark.as_bytes());
    let (above, inside, below) = match (find(BEGIN), find(END)) {
        (None, None) => (&lines[..0], &lines[..0], &lines[..]),
        (Some(begin), Some(end)) if begin < end => (&lines[..begin], &lines[begin + 1..end], &lines[end + 1..]),
        _ => {
            return Err(Error::failed(format!(
                "the hosts file has an incomplete Roost block: it needs both {BEGIN:?} and {END:?}, or neither"
            )));
        }
    };
    let entry = address.map(|address| format!("{address} {host}\n")).unwrap_or_default();
    let mut block = inside.to_vec();
    match block.iter_mut().find(|line| String::from_utf8_lossy(line).split_whitespace().nth(1) == Some(host)) {
        Some(line) => *line = entry.as_bytes(),
        None if address.is_some() => block.push(entry.as_bytes()),
        None => return Err(Error::not_found(format!("{host} is not among the names that Roost has added"))),
    }
    let block = Some(block.concat()).filter(|block| !block.is_empty());
    let block = block.map(|block| [BEGIN.as_bytes(), b"\n", &block, END.as_bytes(), b"\n"].concat());
    Ok([above.concat(), block.unwrap_or_default(), below.concat()].concat())
}

fn replace_file(file: &Path, directory: &Path, text: &[u8]) -> io::Result<()> {
    let (old, mut new) = (fs::metadata(file)?, tempfile::NamedTempFile::new_in(directory)?);
    new.write_all(text)?;
    fchown(new.as_file(), Some(old.uid()), Some(old.gid()))?;
    new.as_file().set_permissions(old.permissions())?;
    new.as_file().sync_all()?;
    match new.persist(file) {
        // In a container the hosts file is a mount point, so it cannot be replaced and must be written in place.
        Err(refused) if refused.error.kind() == ErrorKind::ResourceBusy => {
            let mut open = File::options().write(true).open(file)?;
            open.write_all(text).and_then(|()| open.set_len(text.len() as u64))
        }
        other => other.map(drop).map_err(|refused| refused.error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_the_file_stays_byte_for_byte() {
        let at = |last| Some(IpAddr::from([10, 0, 0, last]));
        for text in [&b""[..], b"127.0.0.1 localhost\n", b"# \xff\r\n10.9.9.9\ta.example"] {
            let steps = [("a.example", at(1)), ("b.example", at(2)), ("a.example", at(3))];
            let full = steps.iter().fold(text.to_vec(), |text, (host, address)| edit_block(&text, host, *address).unwrap());
            assert_eq!(full, [b"# BEGIN Roost\n10.0.0.3 a.example\n10.0.0.2 b.example\n# END Roost\n", text].concat());
            assert_eq!(edit_block(&edit_block(&full, "a.example", None).unwrap(), "b.example", None).unwrap(), text);
            assert!(edit_block(text, "a.example", None).is_err());
        }
        assert!(edit_block(b"# BEGIN Roost\n127.0.0.1 localhost\n", "a.example", at(1)).is_err());
    }
}
