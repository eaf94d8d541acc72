//! The flag with which a command uses a record that was written with other scope settings.

use clap::Args;
use common_runtime::flags::Switch;

#[derive(Clone, Copy, Debug, Args)]
pub struct OtherScopeArgs {
    /// Continue although the scope differs.
    ///
    /// Use it if the settings with which the pair was synchronized are lost or no longer exist. The command applies the
    /// current scope. Check in its plan that it changes no key which was excluded before.
    #[arg(long, switch = false, help_heading = "Safety checks", hide_short_help = true)]
    pub accept_other_scope: bool,
}
