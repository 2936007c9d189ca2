//! Managed services: databases, web servers with their sites, load balancers and floating IPs.

pub mod databases;
pub mod managed_services;
pub mod provision;
pub mod site_checks;
pub mod sites;
