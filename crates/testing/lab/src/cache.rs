//! Finds the programs and base systems that tests keep in the user's cache directory. `.ci/cached` manages that directory.

use crate::TestCommand;
use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
    time::Duration,
};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.ci/cached");
/// The timeout for filling an entry, which may include building a base system on a loaded machine.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(1800);

/// Returns the directory that a recipe in `.ci/recipes` fills for these arguments. The first call runs the recipe.
#[track_caller]
pub fn cached(recipe: &str, arguments: &[&str]) -> PathBuf {
    let mut command = Command::new(SCRIPT);
    command.arg(recipe).args(arguments);
    TestCommand::new(command).timeout(INSTALL_TIMEOUT).run().assert_code(0).text().into()
}

/// Unpacks packages of a Debian release without installing them, and returns the root of the unpacked tree.
///
/// The release `host` means the host's own release, and also unpacks the dependencies that the host lacks.
#[track_caller]
pub fn unpack_debs(release: &str, packages: &[&str]) -> PathBuf {
    cached("debs", &[&[release], packages].concat()).join("root")
}

/// Returns the directory of the base systems and app images. Its `bin` has a wrapper for `mmdebstrap` that caches the base systems.
#[track_caller]
pub fn image_cache() -> &'static Path {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    DIRECTORY.get_or_init(|| cached("images", &[]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Output;
    use std::fs;

    /// A cache of its own, and the recipe `tool`. That recipe counts its runs in the file `runs`, and fails while `broken` exists.
    struct Cache(tempfile::TempDir);

    impl Cache {
        fn new() -> Self {
            let cache = Self(tempfile::tempdir().unwrap());
            let install = "#!/bin/sh\necho installing; echo >>../../runs; echo \"$*\" >>content; [ ! -e ../../broken ]\n";
            let inputs = "#!/bin/sh\ncat ../../outside\n";
            let script = r#"mkdir -p recipes/tool; touch runs outside; cd recipes/tool; echo "$0" >install; echo "$1" >inputs; chmod +x *"#;
            cache.run(&["sh", "-ec", script, install, inputs]).assert_code(0);
            cache
        }

        fn run(&self, words: &[&str]) -> Output {
            let mut command = Command::new(words[0]);
            command.args(&words[1..]).current_dir(self.0.path());
            command.env("ROOST_CACHE", self.0.path().join("cache")).env("ROOST_RECIPES", self.0.path().join("recipes"));
            TestCommand::new(command).run()
        }

        fn entry(&self, argument: &str) -> PathBuf {
            self.run(&[SCRIPT, "tool", argument]).assert_code(0).text().into()
        }

        fn write(&self, file: &str, text: &str) {
            fs::write(self.0.path().join(file), text).unwrap();
        }

        fn runs(&self) -> usize {
            fs::read(self.0.path().join("runs")).unwrap().len()
        }
    }

    #[test]
    fn an_entry_is_filled_once_for_each_set_of_inputs() {
        let cache = Cache::new();
        assert_eq!(cache.run(&[SCRIPT, "--existing", "tool", "a"]).assert_code(0).text(), "");
        let at_once = cache.run(&["sh", "-c", r#"for n in 1 2 3; do "$0" tool a & done; wait"#, SCRIPT]);
        let first = cache.entry("a");
        assert_eq!((at_once.stdout, cache.runs()), (format!("{}\n", first.display()).repeat(3), 1));
        assert_eq!(Path::new(cache.run(&[SCRIPT, "--existing", "tool", "a"]).text()), first);

        assert_ne!(cache.entry("b"), first);
        for input in ["recipes/tool/versions.txt", "outside"] {
            cache.write(input, "2");
            cache.entry("a");
        }
        assert_eq!(cache.runs(), 4);
    }

    #[test]
    fn a_failed_installation_is_repeated_from_the_start() {
        let cache = Cache::new();
        cache.write("broken", "");
        assert_eq!(cache.run(&[SCRIPT, "tool", "a"]).assert_code(1).text(), "");
        fs::remove_file(cache.0.path().join("broken")).unwrap();
        assert_eq!(fs::read_to_string(cache.entry("a").join("content")).unwrap(), "a\n");
    }

    #[test]
    fn only_an_entry_that_was_not_used_for_a_month_is_deleted() {
        let cache = Cache::new();
        let (unused, used) = (cache.entry("a"), cache.entry("b"));
        let foreign = ["cache/notes", "cache/notes.lock"];
        foreign.iter().for_each(|file| cache.write(file, "kept"));
        cache.run(&["sh", "-c", "touch -d '40 days ago' cache/*"]).assert_code(0);
        cache.entry("b");
        cache.entry("c");
        assert!(!unused.exists() && used.exists());
        assert!(foreign.iter().all(|file| cache.0.path().join(file).exists()));
    }
}
