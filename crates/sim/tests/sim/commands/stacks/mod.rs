//! Tests of stacks: their files and commands, and what the manager does with them.

mod files;
mod manager;
