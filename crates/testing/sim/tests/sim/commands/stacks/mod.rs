//! Tests of stacks: their files and commands, and what the manager does with them.

mod backups;
mod files;
mod manager;
mod protection;
mod undo;
