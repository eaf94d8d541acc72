//! `etcd-sync sign`: what the bootstrap's pod does on a control-plane node of the primary. Its output is all that leaves the node.

pub mod flags;

use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result};
use zeroize::Zeroizing;

use self::flags::SignArgs;
use crate::executor::sign::sign;
use crate::output::{Outcome, print};

/// Prints the certificate, and behind it the authority's.
pub fn run(args: &SignArgs) -> Result<Outcome> {
    let read = |file: &Path| common_runtime::pem::read(file).with_context(|| format!("cannot read {}", file.display()));
    let (ca, key) = (read(&args.ca_cert)?, Zeroizing::new(read(&args.ca_key)?));
    print(&format!("{}{ca}", sign(&args.public_key, &ca, &key, SystemTime::now())?));
    Ok(Outcome::Success)
}
