//! Builds BusyBox root file systems for test containers, as in-memory tar archives.

use std::{fs, path::Path};

/// The BusyBox applets that the tests use.
const APPLETS: &[&str] = &[
    "sh", "awk", "cat", "chmod", "date", "dd", "df", "echo", "env", "false", "grep", "gzip", "head", "hostname", "httpd", "id",
    "ip", "kill", "ln", "ls", "md5sum", "mkdir", "mknod", "mount", "nc", "nslookup", "ping", "ps", "pwd", "rm", "sed", "seq",
    "sleep", "stty", "sync", "tail", "test", "touch", "tr", "true", "tty", "umount", "uname", "wc", "wget", "yes",
];

/// A builder for a root file system archive.
pub struct RootFs {
    tar: tar::Builder<Vec<u8>>,
}

impl RootFs {
    /// Creates an empty root file system.
    pub fn empty() -> Self {
        Self { tar: tar::Builder::new(Vec::new()) }
    }

    /// Creates a root file system with BusyBox (from Debian's `busybox-static`), the users `root` and `user`, and
    /// `/www/index.html`.
    pub fn tiny() -> Self {
        let busybox = fs::read("/bin/busybox").unwrap_or_else(|error| panic!("/bin/busybox (package busybox-static): {error}"));
        let folders = ["bin", "etc", "www", "srv", "proc", "sys", "dev"];
        let root = folders.iter().fold(Self::empty(), |root, folder| root.dir(folder)).empty_entry(
            "tmp",
            tar::EntryType::Directory,
            0o1777,
        );
        let root = root.program("bin/busybox", &busybox);
        let root = APPLETS.iter().fold(root, |root, applet| root.link(&format!("bin/{applet}"), "busybox"));
        root.file("etc/passwd", "root:x:0:0::/:/bin/sh\nuser:x:1000:1000::/:/bin/sh\n")
            .file("etc/group", "root:x:0:\nuser:x:1000:\n")
            .file("www/index.html", "tiny\n")
    }

    fn header(&self, kind: tar::EntryType, mode: u32) -> tar::Header {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        // Some tar readers reject blank numeric fields.
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_size(0);
        header
    }

    fn append(mut self, mut header: tar::Header, path: &str, bytes: &[u8]) -> Self {
        header.set_size(bytes.len() as u64);
        match self.tar.append_data(&mut header, path, bytes) {
            Ok(()) => self,
            Err(error) => panic!("{path}: {error}"),
        }
    }

    fn empty_entry(self, path: &str, kind: tar::EntryType, mode: u32) -> Self {
        let header = self.header(kind, mode);
        self.append(header, path, &[])
    }

    /// Adds a directory with mode 0755.
    #[must_use]
    pub fn dir(self, path: &str) -> Self {
        self.empty_entry(path, tar::EntryType::Directory, 0o755)
    }

    /// Adds a file with mode 0644.
    #[must_use]
    pub fn file(self, path: &str, content: impl AsRef<[u8]>) -> Self {
        let header = self.header(tar::EntryType::Regular, 0o644);
        self.append(header, path, content.as_ref())
    }

    /// Adds an executable file with mode 0755.
    #[must_use]
    pub fn program(self, path: &str, content: &[u8]) -> Self {
        let header = self.header(tar::EntryType::Regular, 0o755);
        self.append(header, path, content)
    }

    /// Adds a symbolic link.
    #[must_use]
    pub fn link(mut self, path: &str, to: &str) -> Self {
        let mut header = self.header(tar::EntryType::Symlink, 0o777);
        match self.tar.append_link(&mut header, path, to) {
            Ok(()) => self,
            Err(error) => panic!("{path}: {error}"),
        }
    }

    /// Finishes the archive and returns its bytes.
    pub fn bytes(self) -> Vec<u8> {
        self.tar.into_inner().unwrap_or_else(|error| panic!("an archive in memory: {error}"))
    }

    /// Finishes the archive and writes it to `file`.
    pub fn write(self, file: &Path) {
        fs::write(file, self.bytes()).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }
}
