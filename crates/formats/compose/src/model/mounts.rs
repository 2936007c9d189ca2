//! What a service mounts: volumes, secrets, configs and devices.

use super::{
    Bytes, DefaultTrue, FileMode, Strings,
    field::{self, choices, records},
};

records! {
    /// An item of a service's `volumes`.
    Mount {
        kind as "type": MountKind = REQUIRED,
        /// A path, the key of a volume, or an image. It is empty for an anonymous volume.
        source: String,
        target: String = REQUIRED,
        read_only: bool,
        consistency: String,
        bind: Option<BindOptions>,
        volume: Option<VolumeOptions>,
        tmpfs: Option<TmpfsOptions>,
        image: Option<ImageOptions>,
    }

    /// The options of a bind mount.
    BindOptions {
        selinux: Option<SelinuxLabel>,
        propagation: String,
        create_host_path: DefaultTrue,
        recursive: Option<BindRecursion>,
    }

    /// The options of a mounted volume.
    VolumeOptions {
        labels: Strings,
        nocopy: bool,
        subpath: String,
    }

    /// The options of a mount in memory.
    TmpfsOptions {
        size: Bytes,
        mode: u64,
    }

    /// The options of a mounted image.
    ImageOptions {
        subpath: String,
    }

    /// An item of a service's `secrets` or `configs`.
    FileMount {
        source: String,
        target: String,
        uid: String,
        gid: String,
        mode: Option<FileMode>,
    }

    /// An item of `devices`.
    Device {
        source: String = REQUIRED,
        target: String = REQUIRED,
        permissions: String,
    }
}

choices! {
    /// The type of a [`Mount`].
    MountKind { #[default] Volume = "volume", Bind = "bind", Tmpfs = "tmpfs", Image = "image", Cluster = "cluster", NamedPipe = "npipe" }
    /// Whether other containers may use the files of a bind mount under SELinux.
    SelinuxLabel { #[default] Shared = "z", Private = "Z" }
    /// What a bind mount does with the mounts below its source.
    BindRecursion { #[default] Enabled = "enabled", Disabled = "disabled", Writable = "writable", ReadOnly = "readonly" }
}
