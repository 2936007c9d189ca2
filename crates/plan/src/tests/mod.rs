//! Stories and laws, told to a world in one line each.

mod completion;
mod copies;
mod data;
mod db_clients;
mod histories;
mod instances;
mod jobs;
mod lone;
mod mesh;
mod networks;
mod packing;
mod platforms;
mod rollouts;
mod tables;
mod watched;
mod ways;
mod withdrawal;
mod words;
mod world;
