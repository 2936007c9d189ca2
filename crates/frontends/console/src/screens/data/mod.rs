//! Databases, volumes, backups, secrets and configs.

mod backup_actions;
mod backups;
mod databases;
mod files;
mod trash;
mod volumes;

use crate::action::{Action, Screen};
use api::resource::Kind;

pub static SCREENS: &[Screen] = &[
    Screen { path: "/databases", page: |cx| Box::pin(databases::list(cx)) },
    Screen { path: "/database", page: |cx| Box::pin(databases::show(cx)) },
    Screen { path: "/volumes", page: |cx| Box::pin(volumes::list(cx)) },
    Screen { path: "/volume", page: |cx| Box::pin(volumes::show(cx)) },
    Screen { path: "/backups", page: |cx| Box::pin(backups::list(cx)) },
    Screen { path: "/backup", page: |cx| Box::pin(backups::show(cx)) },
    Screen { path: "/trash", page: |cx| Box::pin(trash::list(cx)) },
    Screen { path: "/secrets", page: |cx| Box::pin(files::list(cx, Kind::Secret)) },
    Screen { path: "/secret", page: |cx| Box::pin(files::show(cx, Kind::Secret)) },
    Screen { path: "/configs", page: |cx| Box::pin(files::list(cx, Kind::Config)) },
    Screen { path: "/config", page: |cx| Box::pin(files::show(cx, Kind::Config)) },
];

pub static ACTIONS: &[&Action] = &[
    &databases::GRANT,
    &databases::PASSWORD,
    &databases::REPLICA,
    &databases::FAILOVER,
    &databases::SWITCH,
    &databases::PROMOTE,
    &databases::DELETE,
    &volumes::ADD,
    &volumes::SNAPSHOT,
    &volumes::RESTORE,
    &volumes::DELETE,
    &backup_actions::ADD,
    &backup_actions::RUN,
    &backup_actions::PROVE,
    &backup_actions::RESTORE,
    &backup_actions::REPLACE,
    &backup_actions::PRUNE,
    &backup_actions::FORGET,
    &backup_actions::REPAIR,
    &backup_actions::DELETE,
    &trash::RESTORE,
    &trash::DELETE,
    &trash::EMPTY,
    &files::SECRET.add,
    &files::SECRET.set,
    &files::SECRET.rollback,
    &files::SECRET.delete,
    &files::CONFIG.add,
    &files::CONFIG.set,
    &files::CONFIG.rollback,
    &files::CONFIG.delete,
];
