//! Stories and laws, told to a world in one line each.

mod db_clients;
mod derived_state;
mod explanations;
mod image_copies;
mod network;
mod platforms;
mod proxy_instances;
mod random_histories;
mod scheduler_properties;
mod simulation;
mod workload;
