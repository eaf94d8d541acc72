//! PediaClusters, roles and the election.

mod faulty;
mod planes;
mod site;
mod without_api_server;
