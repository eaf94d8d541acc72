//! PediaClusters and roles.
