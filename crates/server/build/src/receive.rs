//! Receives a build from the client: a tar stream with the request first, followed by the build context. The image store's
//! confined helper process unpacks the context.

use crate::{
    error::{Error, Result, io_context},
    filesystem::{
        root::{Root, kind, relative},
        work_dir::WorkDir,
    },
};
use driver::Layers;
use model::image::build::{BLOCK, BuildRequest, CONTEXT, REQUEST_MEMBER, member_size, padding};
use nix::{
    errno::Errno,
    fcntl::OFlag,
    sys::stat::SFlag,
    unistd::{UnlinkatFlags, unlinkat},
};
use recipe::Ignore;
use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
};

const IGNORE_FILE: &str = ".dockerignore";

/// A received build request with its unpacked context.
pub struct BuildInput {
    /// The client's request.
    pub request: BuildRequest,
    /// The directory with the unpacked build context.
    pub context: PathBuf,
}

/// Reads the request from the archive, and unpacks the context into the build's directory.
pub fn receive(archive: &mut (dyn Read + Send), layers: &dyn Layers, work: &WorkDir) -> Result<BuildInput> {
    let cut = || Error::io("receive the build");
    let mut header = [0; BLOCK];
    archive.read_exact(&mut header).map_err(cut())?;
    let size = member_size(&header)?;
    let mut content = vec![0; usize::try_from(size + padding(size)).unwrap_or_default()];
    archive.read_exact(&mut content).map_err(cut())?;
    content.truncate(usize::try_from(size).unwrap_or_default());
    let request = serde_json::from_slice(&content);
    let mut request: BuildRequest =
        request.map_err(|error| Error::Invalid(format!("the upload is not a valid build: {REQUEST_MEMBER}: {error}")))?;
    let whole = work.create_subdir()?;
    layers.unpack(archive, &whole, "the build context")?;
    if request.docker_context {
        request.text = take_build_file(&Root::open(&whole)?, &request.file)?;
        return Ok(BuildInput { request, context: whole });
    }
    let context = whole.join(CONTEXT.trim_end_matches('/'));
    match fs::symlink_metadata(&context) {
        Ok(meta) if meta.is_dir() => {}
        Ok(_) => return Err(Error::Invalid(format!("the upload is not a valid build: its {CONTEXT} is not a directory"))),
        // The client sends no archive entry for an empty context.
        Err(_) => fs::create_dir(&context).map_err(Error::io(io_context("make", &context)))?,
    }
    Ok(BuildInput { request, context })
}

/// Reads the build file from a Docker client's context. Such a client sends that file and `.dockerignore` even if they are
/// ignored, so they are then removed.
fn take_build_file(context: &Root, file: &str) -> Result<String> {
    let is_lower_case = file == "Dockerfile" && context.stat(Path::new(file))?.is_none();
    let path = relative(if is_lower_case { "dockerfile" } else { file });
    let text = read_text(context, &path)?.ok_or_else(|| Error::Invalid(format!("the build context has no file {file:?}")))?;
    let ignore = Ignore::parse(&read_text(context, Path::new(IGNORE_FILE))?.unwrap_or_default())?;
    for path in [path.as_path(), Path::new(IGNORE_FILE)].into_iter().filter(|path| ignore.ignores(&path.to_string_lossy())) {
        let (parent, name) = context.parent(path)?;
        match unlinkat(&parent, name, UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(Errno::ENOENT) => {}
            Err(error) => return Err(Error::errno(io_context("remove", path))(error)),
        }
    }
    Ok(text)
}

/// Reads a regular file. Anything else counts as absent, because opening a FIFO or a device could block or have effects.
fn read_text(context: &Root, path: &Path) -> Result<Option<String>> {
    if context.stat(path)?.is_none_or(|stat| kind(&stat) != SFlag::S_IFREG) {
        return Ok(None);
    }
    let file = context.open_in(path, OFlag::O_RDONLY).map_err(Error::errno(io_context("open", path)))?;
    Ok(Some(model::primitives::text::read(fs::File::from(file), &path.to_string_lossy())?))
}

/// Unpacks a file into a new directory and returns that directory. `None` if the file is not an archive.
pub fn unpack_if_archive(file: &mut fs::File, layers: &dyn Layers, work: &WorkDir, shown: &Path) -> Result<Option<PathBuf>> {
    use std::io::Seek as _;
    let is_archive = layers.is_archive(file);
    file.rewind().map_err(Error::io(io_context("read", shown)))?;
    if !is_archive {
        return Ok(None);
    }
    let directory = work.create_subdir()?;
    let what = shown.display().to_string();
    layers.unpack(file, &directory, &what).map_err(|error| Error::Invalid(error.message))?;
    Ok(Some(directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_build_file_is_read_inside_the_context_and_removed_if_it_is_ignored() {
        let outer = tempfile::tempdir().unwrap();
        let context = outer.path().join("context");
        fs::create_dir(&context).unwrap();
        for (name, text) in [("../outside", "FROM a"), ("dockerfile", "FROM b"), ("hidden", "FROM c"), (IGNORE_FILE, "hidden")] {
            fs::write(context.join(name), text).unwrap();
        }
        std::os::unix::fs::symlink(outer.path().join("outside"), context.join("link")).unwrap();
        let take = |file| take_build_file(&Root::open(&context).unwrap(), file).ok();
        assert_eq!([take("../outside"), take("link"), take(".")], [None, None, None]);
        assert_eq!([take("Dockerfile").unwrap(), take("./hidden").unwrap()], ["FROM b", "FROM c"]);
        assert_eq!(["dockerfile", "hidden", IGNORE_FILE].map(|name| context.join(name).exists()), [true, false, true]);
    }
}
