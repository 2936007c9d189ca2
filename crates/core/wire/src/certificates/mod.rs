//! Certificates for sites, load balancers and databases: ordered through ACME, imported from files, or issued by Roost.

pub mod acme;
pub mod database_ca;
pub mod site;
