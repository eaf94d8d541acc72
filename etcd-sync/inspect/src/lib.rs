//! Reads the facts about both clusters that sessions and commands decide on.

pub mod apiserver;
pub mod changes;
pub mod comparison;
pub mod damage;
pub mod installers;
pub mod links;
pub mod losses;
pub mod names;
pub mod overwrites;
pub mod plan;
pub mod reconnect;
pub mod roles;
pub mod saved;
pub mod situation;
pub mod start;
pub mod verdict;
pub mod volumes;
