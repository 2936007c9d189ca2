//! Generates the Dockerfile that builds an app from distribution packages, for servers that can only reach a package mirror.
//!
//! All such images share one minimal base system. This module does no I/O.

use crate::app::{Compile, Packages};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeMap, fmt::Write as _};

/// The number of hex digits in a generated image tag.
const TAG_LENGTH: usize = 12;

/// The start of a `RUN` instruction that installs the packages that are appended to it.
///
/// Package lists and archives stay in cache mounts for later builds. `policy-rc.d` stops packages from starting services (see
/// invoke-rc.d(8)). dpkg does not sync files, because the image store syncs the finished image.
const INSTALL_STEP: &str = "RUN --mount=type=cache,id=apt-lists,target=/var/lib/apt/lists,sharing=locked \
    --mount=type=cache,id=apt-archives,target=/var/cache/apt,sharing=locked \
    printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d && \
    apt-get update -q && DEBIAN_FRONTEND=noninteractive \
    apt-get install -qy --no-install-recommends -o Dpkg::Use-Pty=0 -o DPkg::Options::=--force-unsafe-io";

impl Packages {
    /// The distribution that the packages come from.
    pub const DISTRIBUTION: &str = "debian";
    /// The supported Debian releases. The first is the default on every server, whichever release the server runs, because the
    /// release decides the major version of a database.
    pub const RELEASES: [&str; 2] = ["bookworm", "trixie"];
    /// The directory in the build context that holds the app's extra files.
    const FILES_DIR: &str = "files";
    /// The directory in the build context that holds the source files of the compile stage.
    const SOURCES_DIR: &str = "sources";

    /// The name of the base image in generated Dockerfiles: a minimal Debian system with its package manager.
    pub const BASE: &str = "packages/debian:bookworm";

    /// Returns the name of the image that the generated Dockerfile builds. The tag is a digest, so it changes with the packages
    /// and files.
    pub fn image(&self, app: &str) -> String {
        let sources = self.compile.iter().flat_map(|compile| &compile.files);
        let files = self.files.iter().chain(sources).flat_map(|(path, content)| [path.clone(), content.clone()]);
        let image = digest_tag(&[self.recipe()].into_iter().chain(files).collect::<Vec<_>>());
        if self.release == Self::RELEASES[0] {
            format!("app/{app}:{image}")
        } else {
            format!("app/{app}:{image}-{}", self.release)
        }
    }

    /// Returns the name of the base image for this release, which replaces [`Self::BASE`] in a build.
    pub fn base(&self) -> String {
        format!("packages/{}:{}", Self::DISTRIBUTION, self.release)
    }

    /// Returns the Dockerfile text that builds the image.
    pub fn recipe(&self) -> String {
        self.recipe_with(INSTALL_STEP)
    }

    /// Returns the Dockerfile text, with `install` as the start of each step that installs packages.
    fn recipe_with(&self, install: &str) -> String {
        let own = format!("{install} {}", self.install.join(" "));
        let mut text = match &self.compile {
            Some(compile) => compile.stages(&own, install),
            None => format!("FROM {}\n{own}\n", Self::BASE),
        };
        text += &copy_and_run_steps(Self::FILES_DIR, &self.files, &self.run);
        // Writing to a string cannot fail.
        if let Some(signal) = &self.stop_signal {
            let _ = writeln!(text, "STOPSIGNAL {signal}");
        }
        let words: Vec<String> = self.command.iter().map(|word| format!("{word:?}")).collect();
        let _ = writeln!(text, "CMD [{}]", words.join(", "));
        text
    }

    /// Returns the Dockerfile to build on a server, and the id of a build secret that the request must include. The steps that
    /// install packages mount this secret, which gives them the server's network and apt settings. Neither affects the image's
    /// content or name.
    pub fn recipe_for_server(&self) -> (String, String) {
        // The id is a digest of the app's `run` commands, so none of those commands can contain it and mount the secret.
        let compile = self.compile.iter().flat_map(|compile| &compile.run);
        let lines: Vec<&str> = self.run.iter().chain(compile).map(String::as_str).collect();
        let id = format!("roost-server-apt.{}", hex::encode(Sha256::digest(lines.join("\n"))));
        (self.recipe_with(&INSTALL_STEP.replacen("RUN ", &format!("RUN --mount=type=secret,id={id} "), 1)), id)
    }

    /// Returns the files of the build context, each as its path relative to the context's root and its content.
    pub fn context(&self) -> Vec<(String, Vec<u8>)> {
        let sources = self.compile.iter().flat_map(|compile| &compile.files).map(|file| (Self::SOURCES_DIR, file));
        let all = self.files.iter().map(|file| (Self::FILES_DIR, file)).chain(sources);
        all.map(|(folder, (path, content))| (format!("{folder}{path}"), content.clone().into_bytes())).collect()
    }
}

impl Compile {
    /// The directory in the image where the packages in `unpack` are downloaded.
    const ARCHIVES_DIR: &str = "/usr/src/roost";

    /// Returns three Dockerfile stages. The first installs the app's packages with the step `own`. The second compiles on top of
    /// the first, and the third copies the compiled files onto the first.
    fn stages(&self, own: &str, install: &str) -> String {
        let (base, archives) = (Packages::BASE, Self::ARCHIVES_DIR);
        let (download, unpack) = if self.unpack.is_empty() {
            (String::new(), String::new())
        } else {
            (
                format!(
                    " && mkdir -p {archives} && cd {archives} && apt-get download -q -o APT::Sandbox::User=root {}",
                    self.unpack.join(" ")
                ),
                format!("RUN for archive in {archives}/*.deb; do dpkg -x \"$archive\" / || exit; done\n"),
            )
        };
        let (tools, steps) = (self.install.join(" "), copy_and_run_steps(Packages::SOURCES_DIR, &self.files, &self.run));
        format!(
            "FROM {base} AS installed\n{own}{download}\nFROM installed AS compiled\n{install} {tools}\n{unpack}{steps}\
             FROM installed\nCOPY --from=compiled /out/ /\n"
        )
    }
}

/// Returns Dockerfile steps that copy `files` from a directory of the build context and then execute the commands in `run`.
fn copy_and_run_steps(directory: &str, files: &BTreeMap<String, String>, run: &[String]) -> String {
    let copy = |(path, content): (&String, &String)| {
        format!("COPY --chmod={} {directory}{path} {path}\n", if content.starts_with("#!") { 755 } else { 644 })
    };
    files.iter().map(copy).chain(run.iter().map(|line| format!("RUN {line}\n"))).collect()
}

/// Returns an image tag: the first hex digits of the SHA-256 digest of `texts`.
fn digest_tag(texts: &[String]) -> String {
    let mut hash = Sha256::new();
    for text in texts {
        hash.update(text.len().to_be_bytes());
        hash.update(text.as_bytes());
    }
    hex::encode(hash.finalize()).chars().take(TAG_LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recipe_as_it_is_built() {
        let packages = Packages {
            release: "bookworm",
            install: vec!["nginx-light".into()],
            files: [("/etc/a.conf".to_owned(), "a\n".to_owned()), ("/bin/start".to_owned(), "#!/bin/sh\n".to_owned())].into(),
            run: vec!["echo \"hi\" > /x".into()],
            compile: None,
            command: vec!["/bin/start".into(), "a \"b\"".into()],
            stop_signal: Some("SIGINT".into()),
            web: None,
            ports: None,
            volumes: None,
            check: None,
        };
        assert_eq!(
            packages.recipe(),
            format!(
                "FROM packages/debian:bookworm\n{INSTALL_STEP} nginx-light\nCOPY --chmod=755 files/bin/start /bin/start\n\
                 COPY --chmod=644 files/etc/a.conf /etc/a.conf\nRUN echo \"hi\" > /x\nSTOPSIGNAL SIGINT\n\
                 CMD [\"/bin/start\", \"a \\\"b\\\"\"]\n"
            )
        );
        let (text, secret) = packages.recipe_for_server();
        let granted: Vec<&str> = text.lines().filter(|line| line.contains(&secret)).collect();
        assert!(granted.len() == 1 && granted[0].ends_with(" nginx-light"), "{text}");
        let image = packages.image("x");
        assert!(image.starts_with("app/x:") && image.len() == "app/x:".len() + TAG_LENGTH);
        for other in [
            Packages { release: "trixie", ..packages.clone() },
            Packages { files: BTreeMap::new(), ..packages.clone() },
            Packages { install: vec!["nginx".into()], ..packages.clone() },
        ] {
            assert_ne!(other.image("x"), image);
        }
        let names: Vec<String> = packages.context().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["files/bin/start", "files/etc/a.conf"]);
    }

    #[test]
    fn the_compiler_stays_out_of_the_image() {
        let catalogue = crate::Catalogue::builtin().unwrap();
        let mut packages = catalogue.get("nginx").unwrap().packages.clone().unwrap();
        let (text, secret) = packages.recipe_for_server();
        let granted: Vec<&str> = text.lines().filter(|line| line.contains(&secret)).collect();
        assert!(granted.len() == 2 && granted[0].ends_with(" nginx-dev") && granted[1].contains(" gcc "), "{text}");
        let (_, image) = text.split_once("\nFROM installed\n").unwrap();
        assert!(image.starts_with("COPY --from=compiled /out/ /\n") && !image.contains("RUN"), "{text}");
        assert!(packages.context().iter().any(|(name, _)| name == "sources/src/config"));
        let before = packages.image("nginx");
        packages.compile.as_mut().unwrap().files.get_mut("/src/config").unwrap().push('\n');
        assert_ne!(packages.image("nginx"), before);
    }
}
