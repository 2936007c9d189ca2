//! Load balancers, web servers and floating IPs: their containers, backends, certificates and generated configuration.

pub mod backends;
pub mod certificates;
pub mod haproxy;
pub mod instances;
pub mod load_balancer;
pub mod nginx;
pub mod vip;
pub mod webserver;
