//! A piece of data, its owners, and the rule for deleting it.

use api::{
    Error, Name, Result, Timestamp,
    object::{ObjectKind, ObjectRef},
    plan::Owner,
};
use std::collections::BTreeSet;

/// A piece of data on one server, or in shared storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub kind: PieceKind,
    /// The name of the volume or the container, or the path of the directory.
    pub name: String,
    /// The server with the live data. A shared volume has none, and neither has data that has not been placed yet.
    pub server: Option<Name>,
    /// What needs the data or keeps it, with the strongest tie first.
    pub owners: BTreeSet<DataOwner>,
    /// The other servers that have a complete copy or a replica.
    pub copies: Vec<Name>,
    /// The time of the newest restore point of a backup of the data or of its workload.
    pub last_backup: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PieceKind {
    /// A volume with a record, which exists once in the cluster.
    RegisteredVolume,
    /// A named volume that only its server reports.
    Volume,
    /// An anonymous volume of a job's slot, or the volume of a StatefulSet's claim.
    SlotVolume,
    /// The volume of a managed database's primary, replica or former primary.
    Database,
    /// A directory of a share or pool.
    PoolPart,
    /// A path of a server that a workload mounts writable.
    HostDirectory,
    /// The files of a standalone container. `has_volumes` is set if they include anonymous volumes or a whole system.
    ContainerFiles { has_volumes: bool },
}

/// An object that needs or keeps a piece of data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataOwner {
    pub tie: Tie,
    pub object: ObjectRef,
}

/// Why an object owns a piece of data, from the strongest reason to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tie {
    /// A container or job mounts it, even if that is stopped.
    Mounts,
    /// A PersistentVolume or a claim has it with the reclaim policy `Retain`.
    Retains,
    /// A claim is bound to it.
    Claims,
    /// It is a part of a stack, an app, a database, a manifest or another resource.
    Declares,
    /// It is kept for a job's rollback, a backup, a move, or the resolution of a conflict.
    Holds,
}

/// What a command says about the data that it deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cover {
    /// The command is a prune, which covers only data without an owner.
    Prune,
    /// The user has given the name of the volume or container that the command deletes.
    Name,
    /// The command deletes a stack, an app, a claim or a project together with its data.
    Owner,
}

impl DataOwner {
    pub(super) fn mounting(user: Owner<'_>) -> Self {
        let kind = if matches!(user, Owner::Job(_)) { ObjectKind::Job } else { ObjectKind::Container };
        Self { tie: Tie::Mounts, object: ObjectRef::new(kind, user.name()) }
    }
}

impl Piece {
    pub(super) fn directory(kind: PieceKind, path: &str, server: &Name, owners: BTreeSet<DataOwner>) -> Self {
        Self { kind, name: path.to_owned(), server: Some(server.clone()), owners, copies: Vec::new(), last_backup: None }
    }

    /// Whether the data is in a volume of any kind.
    pub const fn is_volume(&self) -> bool {
        matches!(self.kind, PieceKind::RegisteredVolume | PieceKind::Volume | PieceKind::SlotVolume | PieceKind::Database)
    }

    /// Whether an owner has this tie.
    pub fn has_tie(&self, tie: Tie) -> bool {
        self.owners.iter().any(|owner| owner.tie == tie)
    }

    /// Fails if an owner keeps the data from a command. `is_idle` says whether a workload that mounts it will not do so again.
    pub fn check_covered(&self, cover: Cover, is_idle: impl Fn(&ObjectRef) -> bool) -> Result<()> {
        let keeps = |owner: &&DataOwner| match (owner.tie, cover) {
            (_, Cover::Prune) | (Tie::Retains, _) | (Tie::Claims, Cover::Name) => true,
            (Tie::Mounts, _) => !is_idle(&owner.object),
            (Tie::Claims | Tie::Declares | Tie::Holds, _) => false,
        };
        let Some(DataOwner { tie, object }) = self.owners.iter().find(keeps) else { return Ok(()) };
        let noun = match self.kind {
            PieceKind::ContainerFiles { .. } => "container",
            PieceKind::PoolPart | PieceKind::HostDirectory => "directory",
            PieceKind::RegisteredVolume | PieceKind::Volume | PieceKind::SlotVolume | PieceKind::Database => "volume",
        };
        let (name, user) = (&self.name, &object.name);
        Err(match tie {
            Tie::Mounts => Error::conflict(format!("{noun} {name} is used by {user}")).hint(format!("see: roost show {user}")),
            Tie::Retains => Error::conflict(format!("{noun} {name} has the reclaim policy Retain"))
                .hint("delete its claim and its PersistentVolume first, or change the policy; see: kubectl get pv"),
            Tie::Claims => Error::conflict(format!("{noun} {name} is bound to the claim of {object}"))
                .hint("delete the claim instead; see: kubectl get pvc"),
            Tie::Declares | Tie::Holds => Error::conflict(format!("{noun} {name} is kept for {object}")),
        })
    }
}
