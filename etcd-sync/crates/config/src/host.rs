//! The conventions of an installation on a host: its configuration file and its systemd services.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::ExitCode;

use common_runtime::config::{ConfigError, Environment};
use common_runtime::flags::address;

use crate::args::GlobalArgs;
use crate::environment::{self, variable};

/// The configuration of a host: of the packaged services, and of every command that is given no endpoints.
pub const DEFAULT_FILE: &str = "/etc/etcd-sync/config.yaml";

pub(crate) const CONFIG_VARIABLE: &str = "ETCD_SYNC_CONFIG";

/// The packaged units set this variable.
const SERVICE_VARIABLE: &str = "ETCD_SYNC_SERVICE";

/// `EX_CONFIG` of sysexits.h. The units do not restart a program that ends with it.
const EXIT_INVALID_SETTINGS: u8 = 78;

/// The flag that both services of a host can share in one file.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ListenAddressArgs {
    /// IP address that replaces the one in --listen.
    ///
    /// The port stays, so one configuration file can open the synchronizer and the monitor to other hosts.
    #[arg(long, value_name = "IP", value_parser = address, hide_short_help = true)]
    listen_address: Option<IpAddr>,
}

impl ListenAddressArgs {
    pub fn apply_to(self, listen: SocketAddr) -> SocketAddr {
        self.listen_address.map_or(listen, |address| SocketAddr::new(address, listen.port()))
    }
}

/// Parses and validates the settings of this process. If the command lacks a setting, and nothing gives it a file or
/// endpoints, it does so again with the host's file, and says that on stderr.
pub fn load_settings<Cli, Valid>(
    parse: impl Fn(&Environment) -> Result<Cli, ConfigError>,
    global: impl Fn(&Cli) -> &GlobalArgs,
    validate: impl Fn(Cli, &Environment) -> Result<Valid, ConfigError>,
) -> Result<Valid, ConfigError> {
    let mut environment = environment::read();
    let cli = parse(&environment)?;
    // Even an empty variable counts, so that a script or a test can rule the file out.
    let has_source = has_endpoint_source(global(&cli)) || environment.contains_key(CONFIG_VARIABLE);
    // A file that cannot be examined may exist, and the attempt to read it reports the cause.
    let may_exist = || Path::new(DEFAULT_FILE).try_exists().unwrap_or(true);
    match validate(cli, &environment) {
        Err(ConfigError::Missing { .. } | ConfigError::Requires { .. }) if !has_source && may_exist() => {
            eprintln!("Using the settings in {DEFAULT_FILE}.");
            environment.insert(CONFIG_VARIABLE.to_owned(), DEFAULT_FILE.into());
            validate(parse(&environment)?, &environment)
        }
        validated => validated,
    }
}

/// Prints an error of the settings, and returns the exit code. In a service, it tells systemd that a restart is useless.
pub fn report_invalid_settings(error: &ConfigError) -> ExitCode {
    let code = error.report();
    let is_service = variable(&environment::read(), SERVICE_VARIABLE).is_some();
    if is_service && code != ExitCode::SUCCESS { EXIT_INVALID_SETTINGS.into() } else { code }
}

fn has_endpoint_source(global: &GlobalArgs) -> bool {
    global.config.is_some() || !global.primary.endpoints.is_empty() || !global.standby.endpoints.is_empty()
}
