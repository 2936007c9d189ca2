//! App images that are built from Debian packages once and cached next to the base systems.

use crate::{Lab, OUTSIDE, image_cache};
use std::{fs, time::Duration};

/// The timeout for building an image from packages.
const BUILD_TIMEOUT: Duration = Duration::from_secs(900);

impl Lab {
    /// Imports an app's image, which the app store builds from Debian packages, into the cluster. The first test that needs the
    /// image builds and caches it.
    ///
    /// The image's name is a digest of its build recipe. If the app store returns a different name from the cached one, the new
    /// image replaces the cached image.
    #[track_caller]
    pub fn import_app_image(&self, app: &str) {
        let file = image_cache().join(format!("app-{app}.tar"));
        let _lock = fs::File::create(file.with_extension("lock")).and_then(|lock| lock.lock().map(|()| lock));
        let (named, file) = (file.with_extension("name"), file.display().to_string());
        let kept_name = fs::read_to_string(&named).ok();
        if let Some(name) = &kept_name {
            self.command(&["image", "import", &file, name]).timeout(BUILD_TIMEOUT).run().assert_code(0);
        }
        // `app@release` selects a Debian release other than the default.
        let (app, release) = app.split_once('@').unwrap_or((app, "bookworm"));
        let request = format!(r#"{{"app": "{app}", "from": "packages", "release": "{release}"}}"#);
        let socket = self.socket("s1").display().to_string();
        let made =
            self.exec_on(OUTSIDE, &["curl", "-sS", "--unix-socket", &socket, "--json", &request, "http://roost/v1/images:app"]);
        let made = made.timeout(BUILD_TIMEOUT).run().assert_code(0);
        let name =
            made.stdout.split('"').find(|word| word.starts_with(&format!("app/{app}:"))).unwrap_or_else(|| panic!("{made}"));
        if kept_name.as_deref() == Some(name) {
            return;
        }
        // Remove the file with the image's name first. An interrupted test may then leave an archive without that file, but never
        // the reverse.
        let _ = fs::remove_file(&named);
        let _ = fs::remove_file(&file);
        self.command(&["image", "export", name, &file]).timeout(BUILD_TIMEOUT).run().assert_code(0);
        fs::write(&named, name).unwrap_or_else(|error| panic!("{}: {error}", named.display()));
    }
}
