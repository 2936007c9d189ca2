//! `cp`: files to and from containers, as tar underneath.

use api::{Error, Reason, Result, path};
use base::supervise::Scope;
use clap::Args;
use nix::{fcntl::OFlag, sys::stat::Mode};
use std::{
    ffi::{OsStr, OsString},
    fs::File,
    io::{BufWriter, IsTerminal as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
    path::{Path, PathBuf},
};
use tarball::{
    pack::{Options, Packer},
    unpack::{Ground, unpack},
};
use tokio::io::AsyncWriteExt as _;
use tokio_util::io::SyncIoBridge;
use wire::client::Client;

/// Copy files into a container, or out of it
///
/// A folder goes into a folder that is there, or takes the name that is not there; folder/. means what is in it.
/// In place of a path here, - is a tar archive: on standard output, or on standard input, to be unpacked in a folder of the container.
///
/// Example: roost cp ./site s2:c1:/srv, roost cp dist/. web:/var/www, roost cp web/1:/etc/hostname .
///
/// Example: roost cp c1:/etc - | roost cp - c2:/srv
#[derive(Args)]
pub struct CpArgs {
    /// A path here, or [server:]container:/path
    pub from: OsString,
    /// A path here, or [server:]container:/path
    pub to: OsString,
    #[command(flatten)]
    pub manner: Manner,
    #[command(flatten)]
    pub change: crate::flags::TryArgs,
}

/// How files are copied.
#[derive(Args, Clone, Copy)]
pub struct Manner {
    /// Files that come here belong to whom they belong there, not to you; those that go there always keep their owners
    #[arg(short, long)]
    pub archive: bool,
    /// Copy what a link leads to, not the link
    #[arg(short = 'L', long)]
    pub follow_link: bool,
    /// Say nothing of how it goes, as ever
    #[arg(short, long)]
    pub quiet: bool,
}

/// Bytes handed on at once.
const PIECE: usize = 64 << 10;
/// What stands for standard input or output, as in tar(1).
const STREAM: &str = "-";

/// One end of a copy.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Here(PathBuf),
    There { target: String, path: String },
}

/// `s2:c1:/etc` and `c1:/etc` are in a container; `./a`, `/a` and `a` are here. The last `:/` divides.
fn end(text: &OsStr) -> Result<End> {
    let bytes = text.as_bytes();
    match bytes.windows(2).rposition(|pair| pair == b":/") {
        Some(at) if at > 0 && !bytes.starts_with(b"/") && !bytes.starts_with(b".") => {
            let there = text
                .to_str()
                .ok_or_else(|| Error::usage(format!("{} is no text (UTF-8): copy the folder it is in", text.display())))?;
            Ok(End::There { target: there[..at].to_owned(), path: there[at + 1..].to_owned() })
        }
        _ => Ok(End::Here(PathBuf::from(text))),
    }
}

/// A place in a container.
#[derive(Clone, Copy)]
struct Inside<'a> {
    target: &'a str,
    path: &'a str,
}

fn archive(target: &str, inside: &str) -> String {
    format!("{}/{}/archive?path={}", path::CONTAINERS, path::segment(target), path::segment(inside))
}

/// `roost cp`.
pub async fn cp(client: &Client, args: CpArgs) -> Result<u8> {
    match (end(&args.from)?, end(&args.to)?) {
        (End::Here(_), End::There { target, .. }) | (End::There { target, .. }, End::Here(_)) if args.change.dry_run => {
            client.get::<api::view::ContainerView>(&format!("{}/{}", path::CONTAINERS, path::segment(&target))).await?;
            super::would(&format!("copy {} to {}", args.from.display(), args.to.display()))
        }
        (End::Here(from), End::There { target, path }) if from.as_os_str() == STREAM => {
            client.put_stream(&archive(&target, &path), tokio::io::stdin()).await.map(|()| 0)
        }
        (End::There { target, path }, End::Here(to)) if to.as_os_str() == STREAM => {
            stream(client, Inside { target: &target, path: &path }).await.map(|()| 0)
        }
        (End::Here(from), End::There { target, path }) => {
            put(client, from, args.manner, Inside { target: &target, path: &path }).await.map(|()| 0)
        }
        (End::There { target, path }, End::Here(to)) => {
            get(client, Inside { target: &target, path: &path }, to, args.manner).await.map(|()| 0)
        }
        (End::Here(_), End::Here(_)) => {
            Err(Error::usage("neither side is in a container: write container:/path for one of them"))
        }
        (End::There { .. }, End::There { .. }) => Err(Error::usage("both sides are in containers: copy out first, then in")),
    }
}

/// The archive as it comes.
async fn stream(client: &Client, Inside { target, path: inside }: Inside<'_>) -> Result<()> {
    if std::io::stdout().is_terminal() {
        return Err(Error::usage("a tar archive is nothing for a terminal: lead standard output into a file or a program"));
    }
    let broken = |error: std::io::Error| Error::failed(format!("{inside} of {target} cannot be written out: {error}"));
    let (mut body, mut out) = (Box::pin(client.download(&archive(target, inside)).await?), tokio::io::stdout());
    tokio::io::copy(&mut body, &mut out).await.map_err(broken)?;
    out.flush().await.map_err(broken)
}

/// A name that something can have: `what` says where it was looked for.
fn name_of(path: &Path, what: &str) -> Result<OsString> {
    let name = path.file_name().map(OsStr::to_owned);
    name.ok_or_else(|| Error::usage(format!("{what:?} names no file or folder: end it with a name")))
}

/// As for cp(1) and docker: `folder/.` means what is in it.
fn means_contents(path: &OsStr) -> bool {
    let text = path.as_bytes();
    let end = text.iter().rposition(|byte| *byte != b'/').map_or(0, |last| last + 1);
    let text = text.get(..end).unwrap_or_default();
    text == b"." || text.ends_with(b"/.")
}

/// What is at a place in a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum There {
    Nothing,
    Folder,
    /// Anything but a folder, or a link to one.
    File,
}

async fn look(client: &Client, target: &str, inside: &str) -> Result<There> {
    // So a link to a folder is one: `cp tool c1:/bin` is not to take the place of a link.
    let folder = format!("{}/.", inside.trim_end_matches('/'));
    match client.download(&archive(target, &folder)).await {
        Ok(_) => Ok(There::Folder),
        Err(error) if error.reason == Some(Reason::NoFile) => Ok(There::Nothing),
        Err(error) if error.reason == Some(Reason::NotDirectory) => Ok(There::File),
        Err(error) => Err(error),
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    Scope::blocking(work).await.map_err(Error::failed)
}

/// What is copied: a name in a folder here, or a folder itself.
#[derive(Debug, PartialEq, Eq)]
struct Taken {
    parent: PathBuf,
    /// `.` for the folder itself.
    name: OsString,
    /// What it is called where it goes; None when only its contents go there.
    called: Option<OsString>,
    folder: bool,
}

impl Taken {
    /// A link is taken as a link, unless a slash or `/.` follows.
    fn find(from: &Path) -> Result<Self> {
        let whole = from.display().to_string();
        let through =
            from.file_name().is_none() || from.as_os_str().as_bytes().ends_with(b"/") || means_contents(from.as_os_str());
        let found = if through { std::fs::metadata(from) } else { std::fs::symlink_metadata(from) };
        let folder = match found {
            Err(error) if error.kind() == std::io::ErrorKind::NotADirectory => false,
            found => found.map_err(|error| super::unreadable(&whole, &error))?.is_dir(),
        };
        if !through {
            let parent = from.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
            let name = name_of(from, &whole)?;
            return Ok(Self { parent: parent.to_owned(), called: Some(name.clone()), name, folder });
        }
        if !folder {
            return Err(Error::usage(format!("{whole} is not a folder: leave out what follows its name")));
        }
        let called = match means_contents(from.as_os_str()) {
            true => None,
            // `..` has a name as well.
            false => from.canonicalize().ok().and_then(|from| from.file_name().map(OsStr::to_owned)),
        };
        Ok(Self { parent: from.to_owned(), name: ".".into(), called, folder })
    }

    /// The same where a link leads, under the link's name.
    fn follow(from: &Path) -> Result<Self> {
        let own = Self::find(from)?;
        let real = from.canonicalize().map_err(|error| super::unreadable(&from.display().to_string(), &error))?;
        Ok(if own.name == "." { own } else { Self { called: own.called, ..Self::find(&real)? } })
    }

    /// The folder in the container it goes to, and its name there; an empty one for contents that go to a folder which is there.
    fn lands(&self, inside: &str, there: There) -> Result<(String, PathBuf)> {
        match there {
            There::Folder => Ok((inside.to_owned(), self.called.clone().unwrap_or_default().into())),
            There::File if self.folder => {
                Err(Error::usage(format!("{inside} is a file in the container: a folder cannot take its place")))
            }
            There::File if inside.ends_with('/') => {
                Err(Error::usage(format!("{} is a file in the container, and no folder", inside.trim_end_matches('/'))))
            }
            There::Nothing if !self.folder && inside.ends_with('/') => {
                Err(Error::not_found(format!("the folder {inside} does not exist in the container")))
            }
            _ => {
                let path = Path::new(inside);
                let parent = path.parent().map_or_else(|| "/".to_owned(), |parent| parent.display().to_string());
                Ok((parent, name_of(path, inside)?.into()))
            }
        }
    }

    fn pack(&self, label: &Path, to: File) -> std::io::Result<()> {
        let parent = File::open(&self.parent)?;
        let mut out = Packer::new(BufWriter::with_capacity(PIECE, to), Options::default());
        out.add(parent.as_fd(), &self.name, label)?;
        out.finish()
    }
}

async fn put(client: &Client, from: PathBuf, manner: Manner, to: Inside<'_>) -> Result<()> {
    let Inside { target, path: inside } = to;
    let taken = if manner.follow_link { Taken::follow(&from)? } else { Taken::find(&from)? };
    let (folder, label) = taken.lands(inside, look(client, target, inside).await?)?;
    let (reader, writer) = pipe()?;
    let packing = blocking(move || taken.pack(&label, writer));
    let sending = async { client.put_stream(&archive(target, &folder), tokio::fs::File::from_std(reader)).await };
    let (packed, sent) = tokio::join!(packing, sending);
    match packed? {
        // An answer came before all was sent, and says why.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => sent,
        Err(error) => Err(Error::failed(format!("cannot copy {}: {error}", from.display()))),
        Ok(()) => sent,
    }
}

/// A pipe as two files.
fn pipe() -> Result<(File, File)> {
    let (reader, writer): (OwnedFd, OwnedFd) =
        nix::unistd::pipe().map_err(|error| Error::failed(format!("cannot make a pipe: {error}")))?;
    Ok((reader.into(), writer.into()))
}

async fn get(client: &Client, from: Inside<'_>, to: PathBuf, manner: Manner) -> Result<()> {
    let Inside { target, path: inside } = from;
    let whole = to.display().to_string();
    if whole.ends_with('/') && !to.is_dir() && look(client, target, inside).await? == There::File {
        return Err(Error::not_found(format!("the folder {whole} does not exist")));
    }
    let here = Here { keeps_owners: manner.archive, ..Here::of(inside, &to)? };
    let source = format!("{}&follow={}", archive(target, inside), manner.follow_link);
    let bridge = SyncIoBridge::new(client.download(&source).await?);
    let unpacked = blocking(move || unpack(&here, bridge)).await?;
    unpacked.map_err(|error| Error::failed(format!("cannot copy to {whole}: {error}")))
}

/// Where an archive of a container goes here.
#[derive(Debug, PartialEq, Eq)]
struct Here {
    folder: PathBuf,
    /// What the archive's entries begin with, unless it is of a whole root.
    top: Option<OsString>,
    /// What they begin with here; nothing for contents that go to a folder which is there.
    name: PathBuf,
    /// Files belong to whom they belong in the archive.
    keeps_owners: bool,
}

impl Here {
    fn of(inside: &str, to: &Path) -> Result<Self> {
        let top = base::root::relative(inside).file_name().map(OsStr::to_owned);
        if to.is_dir() {
            let name = top.clone().filter(|_| !means_contents(OsStr::new(inside))).unwrap_or_default().into();
            return Ok(Self { folder: to.to_owned(), top, name, keeps_owners: false });
        }
        let folder = to.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let name = name_of(to, &to.display().to_string())?.into();
        Ok(Self { folder: folder.to_owned(), top, name, keeps_owners: false })
    }
}

impl Ground for Here {
    fn open(&self, path: &Path) -> nix::Result<OwnedFd> {
        let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
        nix::fcntl::open(&self.folder.join(path), flags, Mode::empty())
    }

    fn owner(&self, id: u64) -> Option<u32> {
        u32::try_from(id).ok().filter(|_| self.keeps_owners)
    }

    fn confined(&self) -> bool {
        false
    }

    fn place(&self, path: PathBuf) -> Option<PathBuf> {
        let rest = match &self.top {
            Some(top) => path.strip_prefix(top).ok()?,
            None => &path,
        };
        Some(self.name.join(rest).components().collect())
    }
}

#[cfg(test)]
mod tests;
