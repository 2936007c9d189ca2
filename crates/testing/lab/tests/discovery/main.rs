//! Tests of service discovery: DNS names, services, endpoints and virtual addresses.

#![allow(clippy::unwrap_used, reason = "a test")]

mod clients;
mod dns;
mod endpoints;
mod flockport;
mod patroni;
mod services;
mod vip;
