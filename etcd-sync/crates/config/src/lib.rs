//! The settings that all programs of a link share: both clusters, the scope, encryption, and the [limits on reads](reads).
//! The catalog uses this crate too, so it knows neither the link's record nor the flags of a single command.
//!
//! A program adds its own flags beside [`args::GlobalArgs`], parses them with [`SOURCES`], and gets a validated [`Config`].

mod api_servers;
pub mod args;
pub mod certificates;
mod config;
mod connection;
pub mod environment;
mod file_keys;
pub mod host;
pub mod link_arguments;
mod member_file;
mod member_record;
mod options;
mod profiles_file;
pub mod reads;
pub mod reload;
mod rules_file;
mod sources;

pub use api_servers::ApiServers;
pub use config::{Config, NeedsEtcd};
pub use connection::Connection;
pub use file_keys::FILE_KEYS;
pub use options::options;
pub use rules_file::RulesFile;
pub use sources::SOURCES;
