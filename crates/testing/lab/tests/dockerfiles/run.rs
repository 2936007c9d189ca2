//! Builds one test case with both Roost and buildah, and compares the results.

use crate::{
    accepted_differences::matches,
    build_context::{self, FileSpec},
    builders::{Builders, Request},
    case::{Case, ExpectedError, Rebuild},
    compare::{CompareOptions, Difference, compare},
    image::Image,
};
use lab::Output;
use std::{path::PathBuf, time::Duration};

/// The names of the directories that hold each builder's context.
const ROOST: &str = "roost";
const BUILDAH: &str = "buildah";
const BOTH: [&str; 2] = [ROOST, BUILDAH];

/// The result of running one case.
#[derive(Default)]
pub struct Report {
    /// The differences between Roost's image and buildah's.
    pub differences: Vec<Difference>,
    /// Failures of Roost's build that do not depend on buildah's result.
    pub problems: Vec<String>,
    /// The duration of Roost's rebuild with unchanged input.
    pub rebuild_time: Option<Duration>,
}

/// The state of a case while it runs.
struct CaseRun<'a> {
    builders: &'a Builders,
    case: &'a Case,
    since: i64,
    dir: PathBuf,
    report: Report,
}

/// The images that Roost and buildah built for the same case.
struct ImagePair {
    roost: Image,
    buildah: Image,
}

/// Builds a case with both builders. `since` is the start time of the test's first build, in Unix seconds.
pub fn run(builders: &Builders, case: &Case, since: i64) -> Report {
    let dir = builders.work_dir(&case.name);
    let mut run = CaseRun { builders, case, since, dir, report: Report::default() };
    run.prepare();
    match &case.refused {
        Some(refused) => run.expect_rejection(refused),
        None => run.expect_success(),
    }
    run.report
}

impl CaseRun<'_> {
    /// Returns a builder's context directory. Each builder needs its own, because buildah lets a writable bind mount modify the
    /// context.
    fn context(&self, builder: &str) -> PathBuf {
        self.builders.work_dir(&format!("{}/{builder}", self.case.name))
    }

    /// Creates files in both builders' contexts.
    fn create_files(&self, files: &[FileSpec]) {
        BOTH.iter().for_each(|builder| build_context::create_files(&self.context(builder), files));
    }

    fn prepare(&mut self) {
        BOTH.iter().for_each(|builder| build_context::copy_context(&self.case.folder, &self.context(builder)));
        self.create_files(&self.case.make);
        for before in &self.case.before {
            let request = self.request(ROOST, (&before.file, &before.name), &[]);
            let (ours, theirs) = self.build_both(&request, &self.request(BUILDAH, (&before.file, &before.name), &[]));
            ours.assert_code(0);
            theirs.assert_code(0);
        }
        if let Some(peer) = &self.case.peer {
            self.record_difference("Dockerfile", &self.case.file, peer);
        }
    }

    fn record_difference(&mut self, at: &str, roost: &str, buildah: &str) {
        self.report.differences.push(Difference {
            location: at.to_owned(),
            roost: roost.to_owned(),
            buildah: buildah.to_owned(),
        });
    }

    fn request<'b>(&'b self, builder: &str, (file, name): (&'b str, &'b str), args: &'b [String]) -> Request<'b> {
        Request { case: self.case, context: self.context(builder), file, name, args, no_cache: false }
    }

    /// Runs both builders in parallel. They share no state.
    fn build_both(&self, ours: &Request<'_>, theirs: &Request<'_>) -> (Output, Output) {
        std::thread::scope(|scope| {
            let other = scope.spawn(|| self.builders.build_with_buildah(theirs));
            let own = self.builders.build_with_roost(ours);
            (own, other.join().unwrap())
        })
    }

    fn build(&self, args: &[String], no_cache: bool) -> (Output, Output) {
        let (case, name) = (self.case, self.case.name.as_str());
        let ours = Request { no_cache, ..self.request(ROOST, (&case.file, name), args) };
        let file = case.peer.as_deref().unwrap_or(&case.file);
        self.build_both(&ours, &Request { no_cache, ..self.request(BUILDAH, (file, name), args) })
    }

    fn expect_rejection(&mut self, refused: &ExpectedError) {
        let (ours, theirs) = self.build(&self.case.args, false);
        let sentence = format!("error: {}", refused.says);
        if ours.code != refused.code || !ours.stderr.lines().any(|line| matches(&sentence, line)) {
            self.report.problems.push(format!("expected exit code {} and {sentence:?}\n{ours}", refused.code));
        }
        if self.builders.digest(&self.case.name).is_some() {
            self.report.problems.push("a rejected build left an image".to_owned());
        }
        if theirs.code == 0 {
            self.record_difference("build", "refused", "built");
        }
    }

    fn expect_success(&mut self) {
        let (ours, theirs) = self.build(&self.case.args, false);
        if ours.code != 0 {
            self.report.problems.push(format!("{ours}"));
        }
        if theirs.code != 0 {
            println!("{theirs}");
            self.record_difference("build", if ours.code == 0 { "built" } else { "refused" }, "refused");
        }
        if ours.code != 0 || theirs.code != 0 {
            return;
        }
        let mut images = self.images();
        self.compare(&images);
        self.check_cached_rebuild();
        let mut args = self.case.args.clone();
        for then in &self.case.then {
            args = then.args.clone().unwrap_or(args);
            self.create_files(&then.make);
            let (ours, theirs) = self.build(&args, then.no_cache);
            ours.assert_code(0);
            theirs.assert_code(0);
            let newer = self.images();
            self.compare(&newer);
            self.check_rebuilt_files(then, &images, &newer);
            images = newer;
        }
    }

    fn images(&self) -> ImagePair {
        let name = &self.case.name;
        ImagePair { roost: self.builders.roost_image(name, &self.dir), buildah: self.builders.buildah_image(name, &self.dir) }
    }

    /// Compares the images and records the differences, except those already found in an earlier build of this case.
    fn compare(&mut self, images: &ImagePair) {
        let terms = CompareOptions { since: self.since, random: &self.case.random_paths() };
        let found = compare(&images.roost, &images.buildah, &terms);
        let known = |found: &Difference| self.report.differences.contains(found);
        let new: Vec<Difference> = found.into_iter().filter(|found| !known(found)).collect();
        self.report.differences.extend(new);
    }

    /// Rebuilds with unchanged input. Every step must come from the cache, so the image's digest must not change.
    fn check_cached_rebuild(&mut self) {
        let name = self.case.name.as_str();
        let before = self.builders.digest(name);
        let out = self.builders.build_with_roost(&self.request(ROOST, (&self.case.file, name), &self.case.args)).assert_code(0);
        self.report.rebuild_time = Some(out.elapsed);
        if self.builders.digest(name) != before {
            self.report.problems.push(format!("a rebuild without a change produced a different image\n{out}"));
        }
    }

    /// Checks which files each builder rebuilt after a change, and which it took from its cache.
    fn check_rebuilt_files(&mut self, then: &Rebuild, before: &ImagePair, after: &ImagePair) {
        let state = |path: &str, before: &Image, after: &Image| {
            let of = |image: &Image| image.tree.get(path.trim_start_matches('/')).map(|node| node.kind.clone());
            if of(before) == of(after) { "kept" } else { "fresh" }
        };
        let kept = then.kept.iter().map(|path| (path, "kept"));
        for (path, expected) in kept.chain(then.fresh.iter().map(|path| (path, "fresh"))) {
            let (ours, theirs) = (state(path, &before.roost, &after.roost), state(path, &before.buildah, &after.buildah));
            if ours != expected {
                self.report.problems.push(format!("{}: {path} is {ours}, but should be {expected}", then.what));
            }
            if ours != theirs {
                self.record_difference(&format!("{path} when {}", then.what), ours, theirs);
            }
        }
    }
}
