//! Admission of sites and load balancers.

pub mod backends;
pub mod https;
pub mod site_limits;
pub mod sites;
