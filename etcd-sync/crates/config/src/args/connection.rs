//! Connection flags, generated for both clusters.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::non_empty_text;

/// The connection flags of either cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionArgs {
    pub endpoints: Vec<String>,
    pub cacert: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub user: Option<String>,
    pub password_file: Option<PathBuf>,
    /// Name that the server's certificate must have.
    pub server_name: Option<String>,
}

/// `--primary-compression`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum CompressionArg {
    /// When the network is the bottleneck
    Auto,
    /// Whenever the server supports it
    Gzip,
    /// Never
    None,
}

/// `--range-stream`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum RangeStreamArg {
    /// With etcd 3.7 or newer
    Auto,
    /// Never
    Off,
}

macro_rules! connection_args {
    ($name:ident, $side:literal, $heading:literal) => {
        #[doc = concat!("The flags for the connection to the ", $side, ".")]
        #[derive(Clone, Debug, Args)]
        #[command(next_help_heading = $heading)]
        pub struct $name {
            #[arg(
                id = concat!($side, "-endpoints"), long = concat!($side, "-endpoints"), global = true,
                value_name = "URL,...", value_delimiter = ',', value_parser = non_empty_text,
                help = concat!("Client URLs of the ", $side, "'s etcd members: https://host:port, http://host:port, ",
                "or host:port (https if certificates are set). The default port is 2379. Comma-separated or repeated")
            )]
            pub endpoints: Vec<String>,

            #[arg(
                id = concat!($side, "-cacert"), long = concat!($side, "-cacert"), global = true, value_name = "FILE",
                help = concat!("PEM file with the CA certificates that signed the ", $side, "'s server ",
                "certificates. It is read again for every new connection")
            )]
            pub cacert: Option<PathBuf>,

            #[arg(
                id = concat!($side, "-cert"), long = concat!($side, "-cert"), global = true, value_name = "FILE",
                help = concat!("PEM file with the client certificate for the ", $side, ". Requires --", $side, "-key")
            )]
            pub cert: Option<PathBuf>,

            #[arg(
                id = concat!($side, "-key"), long = concat!($side, "-key"), global = true, value_name = "FILE",
                help = concat!("PEM file with the private key of --", $side, "-cert")
            )]
            pub key: Option<PathBuf>,

            #[arg(
                id = concat!($side, "-user"), long = concat!($side, "-user"), global = true, value_name = "NAME",
                value_parser = non_empty_text,
                help = concat!("User of the ", $side, "'s etcd. Requires --", $side, "-password-file")
            )]
            pub user: Option<String>,

            #[arg(
                id = concat!($side, "-password-file"), long = concat!($side, "-password-file"), global = true,
                value_name = "FILE",
                help = concat!("File with the password of --", $side, "-user. It is read again at every login")
            )]
            pub password_file: Option<PathBuf>,

            #[arg(
                id = concat!($side, "-server-name"), long = concat!($side, "-server-name"), global = true,
                value_name = "NAME", value_parser = non_empty_text,
                help = concat!("Name to verify in the ", $side, "'s server certificates. Set it if the endpoints ",
                "use another name or address, such as a virtual IP")
            )]
            pub server_name: Option<String>,
        }

        impl From<$name> for ConnectionArgs {
            fn from(args: $name) -> Self {
                let $name { endpoints, cacert, cert, key, user, password_file, server_name } = args;
                ConnectionArgs { endpoints, cacert, cert, key, user, password_file, server_name }
            }
        }
    };
}

connection_args!(PrimaryArgs, "primary", "Primary etcd");
connection_args!(StandbyArgs, "standby", "Standby etcd");
