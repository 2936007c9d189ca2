//! Processor architectures of images and servers, matched by the rules of containerd's `platforms` package (`Normalize` and
//! `Only`).

use super::{ImageConfig, ImageRecord};
use crate::{Error, cluster::server::ServerFacts};
use std::fmt;

/// The oldest 32-bit ARM variant that newer processors run.
const ARM_OLDEST: u32 = 5;

/// A processor architecture with its variant, in the canonical spelling. The operating system is always Linux.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Platform {
    /// The name that Go uses: `amd64`, `arm64`, `arm`, `386`.
    architecture: String,
    /// Empty for the baseline of an architecture, such as amd64 v1 and arm64 v8.
    variant: String,
}

impl Platform {
    /// Normalises the `architecture` and `variant` fields of an image index or configuration.
    pub fn new(architecture: &str, variant: &str) -> Self {
        let (architecture, variant) = (architecture.to_ascii_lowercase(), variant.to_ascii_lowercase());
        let (architecture, variant) = match (architecture.as_str(), variant.as_str()) {
            ("i386", _) => ("386", ""),
            ("amd64" | "x86_64" | "x86-64", "v1") => ("amd64", ""),
            ("x86_64" | "x86-64", variant) => ("amd64", variant),
            ("arm64" | "aarch64", "8" | "v8" | "v8.0") => ("arm64", ""),
            ("arm64" | "aarch64", "9" | "9.0" | "v9.0") => ("arm64", "v9"),
            ("aarch64", variant) => ("arm64", variant),
            ("armhf", _) | ("arm", "" | "7") => ("arm", "v7"),
            ("armel", _) | ("arm", "6") => ("arm", "v6"),
            ("arm", "5") => ("arm", "v5"),
            ("arm", "8") => ("arm", "v8"),
            canonical => canonical,
        };
        Self { architecture: architecture.to_owned(), variant: variant.to_owned() }
    }

    /// The platform of a machine, from the output of `uname -m` or from Rust's name for a target architecture.
    ///
    /// As in containerd, an amd64 or arm64 machine counts as the baseline variant, whatever extensions its processor has.
    pub fn from_machine(machine: &str) -> Self {
        match machine {
            "x86" | "i486" | "i586" | "i686" => Self::new("386", ""),
            "powerpc64" => Self::new("ppc64le", ""),
            "loongarch64" => Self::new("loong64", ""),
            _ => match machine.strip_prefix("armv").and_then(|rest| rest.get(..1)) {
                Some(version) => Self::new("arm", version),
                None => Self::new(machine, ""),
            },
        }
    }

    /// The platform of this process.
    pub fn current() -> Self {
        Self::from_machine(std::env::consts::ARCH)
    }

    /// The platform of a server, or `None` if it has not reported one.
    pub fn from_server(facts: &ServerFacts) -> Option<Self> {
        (!facts.arch.is_empty()).then(|| Self::from_machine(&facts.arch))
    }

    /// The platform that an image needs, or `None` if its configuration names no architecture.
    ///
    /// The result has no CPU variant, because variants are used only to choose among the entries of an image index.
    pub fn from_image(config: &ImageConfig) -> Option<Self> {
        (!config.architecture.is_empty()).then(|| Self::new(&config.architecture, ""))
    }

    /// The architecture without the variant.
    pub fn architecture(&self) -> &str {
        &self.architecture
    }

    /// Whether programs of this platform use the 32-bit system calls of an amd64 or arm64 kernel.
    pub fn is_32_bit(&self) -> bool {
        matches!(self.architecture(), "386" | "arm")
    }

    /// How well an image suits a machine of this platform: 0 is best, and `None` means that the machine cannot run it.
    pub fn rank(&self, image: &Self) -> Option<u32> {
        if self == image {
            return Some(0);
        }
        let arm = |newest: u32| newest.checked_sub(image.version().filter(|version| *version >= ARM_OLDEST)?);
        match (self.architecture(), image.architecture()) {
            ("amd64", "386") => image.variant.is_empty().then_some(1),
            ("arm", "arm") => arm(self.version()?),
            ("arm64", "arm") => arm(8).map(|rank| rank + 1),
            _ => None,
        }
    }

    /// Whether a machine of this platform can run an image.
    pub fn can_run(&self, image: &Self) -> bool {
        self.rank(image).is_some()
    }

    fn version(&self) -> Option<u32> {
        self.variant.strip_prefix('v')?.parse().ok()
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.variant.as_str() {
            "" => f.write_str(&self.architecture),
            variant => write!(f, "{}/{variant}", self.architecture),
        }
    }
}

impl ImageRecord {
    /// Fails unless the image is for `platform`, which is written as `linux/amd64` or `arm64`.
    pub fn check_platform(&self, platform: &str) -> Result<(), Error> {
        let mut parts = platform.split('/');
        let wanted = match (parts.next(), parts.next()) {
            (Some("linux"), Some(architecture)) => architecture,
            (Some("linux"), None) => return Ok(()),
            (Some(architecture), None) => architecture,
            _ => return Err(Error::usage(format!("containers run on Linux, not on {platform}: use linux/amd64 or linux/arm64"))),
        };
        let (wanted, own) = (Platform::new(wanted, ""), Platform::from_image(&self.config));
        let Some(own) = own.filter(|own| own.architecture() != wanted.architecture()) else { return Ok(()) };
        let (wanted, own) = (wanted.architecture(), own.architecture());
        Err(Error::usage(format!("image {} is for {own}, not for {wanted}: leave --platform out", self.name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_platform(text: &str) -> Platform {
        let (architecture, variant) = text.split_once('/').unwrap_or((text, ""));
        Platform::new(architecture, variant)
    }

    #[test]
    fn aliases_have_one_canonical_spelling() {
        for (canonical, aliases) in [
            ("amd64", &["x86_64", "X86-64", "amd64/v1", "x86_64/V1"][..]),
            ("amd64/v3", &["x86_64/v3"]),
            ("arm64", &["aarch64", "arm64/8", "arm64/v8", "aarch64/v8.0"]),
            ("arm64/v9", &["arm64/9", "aarch64/v9.0"]),
            ("arm/v7", &["arm", "arm/7", "armhf"]),
            ("arm/v6", &["armel", "arm/6"]),
            ("386", &["i386"]),
        ] {
            for alias in aliases {
                assert_eq!(parse_platform(alias).to_string(), canonical, "{alias}");
            }
        }
    }

    #[test]
    fn each_machine_prefers_the_closest_platform_that_it_runs() {
        let all = "386 amd64/v4 amd64/v2 amd64 arm/v4 arm/v5 arm/v6 arm/v7 arm/v8 arm64/v9 arm64/v8.2 arm64/v8 riscv64 s390x";
        for (machine, expected) in [
            ("x86_64", "amd64 386"),
            ("aarch64", "arm64/v8 arm/v8 arm/v7 arm/v6 arm/v5"),
            ("armv7l", "arm/v7 arm/v6 arm/v5"),
            ("armv6l", "arm/v6 arm/v5"),
            ("i686", "386"),
            ("riscv64", "riscv64"),
        ] {
            let platform = Platform::from_machine(machine);
            let mut runs: Vec<&str> = all.split(' ').filter(|image| platform.can_run(&parse_platform(image))).collect();
            runs.sort_by_key(|image| platform.rank(&parse_platform(image)));
            assert_eq!(runs.join(" "), expected, "{machine}");
        }
    }
}
