//! `etcd-sync sign`: signs a client certificate on a control plane node of the primary, for the bootstrap. Only its
//! output leaves the node.

pub mod flags;

use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result};
use zeroize::Zeroizing;

use self::flags::SignArgs;
use crate::commands::bootstrap::credentials::sign::sign;
use crate::output::{CommandOutcome, print};

/// Prints the client certificate, followed by the CA certificate.
pub fn run(args: &SignArgs) -> Result<CommandOutcome> {
    let read = |file: &Path| common_runtime::pem::read(file).with_context(|| format!("cannot read {}", file.display()));
    let ca = read(&args.ca_cert)?;
    let key = Zeroizing::new(read(&args.ca_key)?);
    print(&format!("{}{ca}", sign(&args.public_key, &ca, &key, SystemTime::now())?));
    Ok(CommandOutcome::Success)
}
