//! `roost image import`, `export`, `save` and `load`: images as tar archives.

use super::{follow, wait_for_outcome};
use crate::{
    client::change::print_planned_action,
    input::read_error,
    output::{self, archive, message},
    parser::flags::DryRunArgs,
};
use api::{Error, Name, Result, path};
use clap::{Args, ValueEnum};
use http::Method;
use serde_json::{Value, json};
use std::{
    collections::HashSet,
    ffi::OsStr,
    io::{self, IsTerminal as _, Read, Write},
    path::{Path, PathBuf},
};
use tokio::runtime::Handle;
use tokio_util::io::SyncIoBridge;
use wire::client::{Client, Lines};

/// Write an image to an archive that image import, skopeo and docker load can read
///
/// Example: roost image export web web.tar
#[derive(Args)]
pub struct ExportArgs {
    /// Name of the image
    pub image: String,
    /// The output file, which must not exist, or - for standard output
    pub file: PathBuf,
    /// Format of the archive
    #[arg(long, value_enum, default_value_t = ArchiveFormat::Oci)]
    pub format: ArchiveFormat,
}

/// The archive formats of `roost image export`.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ArchiveFormat {
    /// An OCI image layout
    Oci,
    /// The format that docker save writes
    DockerArchive,
}

/// Import an image from a tar archive: an OCI layout, a docker archive or a root file system
///
/// Example: roost image import web.tar --name web
#[derive(Args)]
pub struct ImportArgs {
    /// The archive, or - for standard input
    pub file: PathBuf,
    /// Name of the image (default: the file's name)
    #[arg(conflicts_with = "name")]
    pub image: Option<String>,
    /// Name of the image, as an alternative to the second argument
    #[arg(short, long)]
    pub name: Option<String>,
    /// Server to store the image on
    #[arg(long)]
    pub server: Option<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Write several images and their names to one archive, like docker save
///
/// Example: roost save web db:2 -o images.tar
#[derive(Args)]
pub struct SaveArgs {
    /// Names of the images
    #[arg(required = true)]
    pub images: Vec<String>,
    /// The output file (default: standard output)
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Fail if an image is not for this platform, such as linux/amd64
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
}

/// Load every image in an archive, under the names recorded in it
///
/// Example: roost load -i images.tar
#[derive(Args)]
pub struct LoadArgs {
    /// The archive (default: standard input)
    #[arg(short, long, value_name = "FILE")]
    pub input: Option<PathBuf>,
    /// Do not show progress
    #[arg(short, long)]
    pub quiet: bool,
    /// Fail if an image is not for this platform, such as linux/amd64
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
    /// Server to store the images on
    #[arg(long)]
    pub server: Option<Name>,
}

/// Runs `roost image export`.
pub async fn export(client: &Client, args: ExportArgs) -> Result<u8> {
    if args.file.as_os_str() != "-" && args.file.is_file() {
        return Err(Error::conflict(format!("{} already exists", args.file.display())));
    }
    let format = if args.format == ArchiveFormat::Oci { "oci" } else { "docker-archive" };
    let target = format!("{}/{}/export?format={format}", path::IMAGES, path::segment(&args.image));
    let mut archive = SyncIoBridge::new(client.download(&target).await?);
    let what = format!("image {}", args.image);
    archive::write(Some(&args.file), &what, move |out| io::copy(&mut archive, out).map(drop)).await.map(|()| 0)
}

/// Runs `roost image import`.
pub async fn import(client: &Client, args: ImportArgs) -> Result<u8> {
    let name = args.name.or(args.image).unwrap_or_else(|| stem(&args.file));
    let full = api::image::normalise(&name)?;
    if args.change.dry_run {
        return print_planned_action(&format!("import {} as image {full}", args.file.display()));
    }
    let lines = upload_archive(client, &upload_path("import", &name, args.server.as_ref()), &args.file).await?;
    follow(lines, &name).await.map(|()| 0)
}

/// Returns the file's name up to its first dot.
fn stem(file: &Path) -> String {
    let name = file.file_name().unwrap_or(OsStr::new("")).to_string_lossy().into_owned();
    name.split('.').next().unwrap_or_default().to_owned()
}

/// Returns the API path to which an archive is uploaded for `import` or `load`.
fn upload_path(verb: &str, name: &str, server: Option<&Name>) -> String {
    let server = server.map(|server| format!("&server={server}")).unwrap_or_default();
    format!("{}:{verb}?name={}{server}", path::IMAGES, path::segment(name))
}

async fn upload_archive(client: &Client, target: &str, file: &Path) -> Result<Lines<api::image::ImageProgress>> {
    if file.as_os_str() == "-" {
        return client.upload(Method::POST, target, tokio::io::stdin()).await;
    }
    let open = tokio::fs::File::open(file).await;
    let file = open.map_err(|error| read_error(&file.display().to_string(), &error))?;
    client.upload(Method::POST, target, file).await
}

/// Runs `roost load`.
pub async fn load(client: &Client, args: LoadArgs) -> Result<u8> {
    let file = args.input.unwrap_or_else(|| PathBuf::from("-"));
    if file.as_os_str() == "-" && io::stdin().is_terminal() {
        return Err(Error::usage("there is no archive to load").hint("name a file: roost load -i images.tar"));
    }
    let name = Some(stem(&file)).filter(|name| api::image::normalise(name).is_ok()).unwrap_or_else(|| "loaded".to_owned());
    let lines = upload_archive(client, &upload_path("load", &name, args.server.as_ref()), &file).await?;
    let (loaded, took) = wait_for_outcome(lines, &file.display().to_string()).await?;
    let images = loaded.into_images();
    for image in &images {
        output::print(&format!("Loaded image: {}\n", image.name))?;
    }
    if !args.quiet {
        message::done(&format!("{} in {:.1} s", output::counted(images.len(), "image"), took.as_secs_f32()));
    }
    let fits = |platform: &str| images.iter().try_for_each(|image| super::check_platform(image, platform));
    args.platform.as_deref().map_or(Ok(()), fits).map(|()| 0)
}

/// Runs `roost save`.
pub async fn save(client: &Client, args: SaveArgs) -> Result<u8> {
    let mut images = Vec::new();
    for name in &args.images {
        // Look up every image first, so that a missing one is reported before anything is written.
        let image: api::image::ImageRecord = client.get(&format!("{}/{}", path::IMAGES, path::segment(name))).await?;
        args.platform.as_deref().map_or(Ok(()), |platform| super::check_platform(&image, platform))?;
        images.push(image.name);
    }
    let (client, here) = (client.clone(), Handle::current());
    let write = move |out: &mut dyn Write| {
        let mut merged = ArchiveMerger::new(out);
        for name in images {
            let target = format!("{}/{}/export?format=docker-archive", path::IMAGES, path::segment(&name));
            let archive = here.block_on(client.download(&target)).map_err(|error| io::Error::other(error.message))?;
            merged.add(SyncIoBridge::new_with_handle(archive, here.clone()))?;
        }
        merged.finish()
    };
    archive::write(args.output.as_deref(), "the archive", write).await.map(|()| 0)
}

/// Merges several Docker archives into one. Files that they share are written only once.
struct ArchiveMerger<W: Write> {
    out: tar::Builder<W>,
    written: HashSet<PathBuf>,
    /// The entries for the merged `manifest.json`.
    images: Vec<Value>,
}

/// The file in a Docker archive that lists its images.
const MANIFEST_FILE: &str = "manifest.json";

impl<W: Write> ArchiveMerger<W> {
    fn new(out: W) -> Self {
        Self { out: tar::Builder::new(out), written: HashSet::new(), images: Vec::new() }
    }

    fn add(&mut self, archive: impl Read) -> io::Result<()> {
        for entry in tar::Archive::new(archive).entries()? {
            let mut entry = entry?;
            let path = entry.path()?.into_owned();
            if path == Path::new(MANIFEST_FILE) {
                let listed: Vec<Value> = serde_json::from_reader(&mut entry)?;
                listed.into_iter().for_each(|image| self.add_manifest_entry(image));
            } else if self.written.insert(path.clone()) {
                let mut header = entry.header().clone();
                self.out.append_data(&mut header, &path, &mut entry)?;
            }
        }
        Ok(())
    }

    /// Adds an image to the manifest. If the image is already listed, only adds its tags to the existing entry.
    fn add_manifest_entry(&mut self, image: Value) {
        let known = self.images.iter_mut().find(|known| known["Config"] == image["Config"]);
        match (known, image["RepoTags"].as_array()) {
            (Some(known), Some(more)) => {
                if let Some(tags) = known["RepoTags"].as_array_mut() {
                    tags.extend(more.iter().cloned());
                }
            }
            _ => self.images.push(image),
        }
    }

    fn finish(mut self) -> io::Result<()> {
        let list = serde_json::to_vec(&json!(self.images))?;
        let mut header = tar::Header::new_gnu();
        header.set_size(list.len() as u64);
        header.set_mode(0o644);
        self.out.append_data(&mut header, MANIFEST_FILE, list.as_slice())?;
        self.out.into_inner()?.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(config: &str, tag: &str, files: &[&str]) -> Vec<u8> {
        let mut one = ArchiveMerger::new(Vec::new());
        one.images.push(json!({ "Config": config, "RepoTags": [tag], "Layers": files }));
        for name in files.iter().chain([&config]) {
            let mut header = tar::Header::new_gnu();
            header.set_size(name.len() as u64);
            one.out.append_data(&mut header, name, name.as_bytes()).unwrap();
        }
        let mut whole = Vec::new();
        let list = serde_json::to_vec(&json!(one.images)).unwrap();
        let mut header = tar::Header::new_gnu();
        header.set_size(list.len() as u64);
        one.out.append_data(&mut header, MANIFEST_FILE, list.as_slice()).unwrap();
        whole.extend(one.out.into_inner().unwrap());
        whole
    }

    #[test]
    fn what_archives_have_in_common_is_written_once() {
        let mut out = Vec::new();
        let mut merged = ArchiveMerger::new(&mut out);
        for one in [archive("a", "web:1", &["x", "y"]), archive("b", "db:1", &["x"]), archive("a", "web:2", &["x", "y"])] {
            merged.add(one.as_slice()).unwrap();
        }
        merged.finish().unwrap();
        let mut whole = tar::Archive::new(out.as_slice());
        let names: Vec<String> =
            whole.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect();
        assert_eq!(names, ["x", "y", "a", "b", MANIFEST_FILE]);
        let mut whole = tar::Archive::new(out.as_slice());
        let list =
            whole.entries().unwrap().map(Result::unwrap).find(|entry| entry.path().unwrap() == Path::new(MANIFEST_FILE)).unwrap();
        let list: Value = serde_json::from_reader(list).unwrap();
        assert_eq!(list[0]["RepoTags"], json!(["web:1", "web:2"]));
        assert_eq!(list[1]["RepoTags"], json!(["db:1"]));
    }
}
