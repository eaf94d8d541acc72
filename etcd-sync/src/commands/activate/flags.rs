//! The flags of `activate`.

use clap::Args;
use etcd_sync_model::promotion::SERVES_NOTHING;

use crate::flags::outage::OutageArgs;
use crate::flags::output::OutputArgs;
use crate::switch::start::flags::StartArgs;

#[derive(Clone, Debug, Args)]
pub struct ActivateArgs {
    /// Continue although the primary responds.
    ///
    /// WORDS is "it serves nothing". It is needed only if no switch of this pair has promoted this cluster.
    #[arg(long, value_name = "WORDS", value_parser = [SERVES_NOTHING], hide_possible_values = true)]
    pub despite_live_primary: Option<String>,

    #[command(flatten)]
    pub outage: OutageArgs,

    #[command(flatten)]
    pub start: StartArgs,

    #[command(flatten)]
    pub output: OutputArgs,
}
