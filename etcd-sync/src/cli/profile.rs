//! The properties of each command that the code around it needs.

use etcd_sync_config::NeedsEtcd;
use etcd_sync_model::direction::Purpose;

use super::invocation::CommandConfig;
use crate::commands::check::flags::CheckOutput;
use crate::flags::output::TableOutput;

const NO_ETCD: NeedsEtcd = NeedsEtcd { primary: false, standby: false };
const STANDBY: NeedsEtcd = NeedsEtcd { primary: false, standby: true };

pub struct Profile {
    pub format: TableOutput,
    /// Selects the command's direction under `--follow-roles`. `None` if it has no direction, or chooses its own.
    pub purpose: Option<Purpose>,
    /// The clusters whose endpoints must be given without `--follow-roles`.
    pub needs: NeedsEtcd,
    /// The name of a command whose refusals or errors can be caused by the state of the pair.
    pub advised_name: Option<&'static str>,
}

impl Profile {
    fn new(format: TableOutput, purpose: Option<Purpose>) -> Profile {
        Profile { format, purpose, needs: NeedsEtcd::BOTH, advised_name: None }
    }

    fn needing(self, needs: NeedsEtcd) -> Profile {
        Profile { needs, ..self }
    }

    fn advised_as(self, name: &'static str) -> Profile {
        Profile { advised_name: Some(name), ..self }
    }
}

impl CommandConfig {
    pub fn profile(&self) -> Profile {
        use CommandConfig as C;
        let undirected = |format| Profile::new(format, None);
        let link = |format| Profile::new(format, Some(Purpose::Link));
        let promotion = |format| Profile::new(format, Some(Purpose::Promotion));
        match self {
            C::Run(_) | C::Bootstrap(_) => undirected(TableOutput::Table),
            C::Sign(_) | C::Console | C::Completion(_) => undirected(TableOutput::Table).needing(NO_ETCD),
            C::Accept(args) => link(args.confirm.output).advised_as("accept"),
            C::Activate(args) => promotion(args.output.output).needing(STANDBY).advised_as("activate"),
            C::BeforeUninstall(_) => undirected(TableOutput::Table).advised_as("before-uninstall"),
            C::Check(args) => match args.output {
                CheckOutput::Text => link(TableOutput::Table).advised_as("check"),
                CheckOutput::Json => link(TableOutput::Json).advised_as("check"),
            },
            C::Config(args) => undirected(args.output).needing(NO_ETCD),
            C::Discard(args) => link(args.shared.confirm.output).advised_as("discard"),
            C::Dns(args) => promotion(args.output).needing(NO_ETCD),
            C::Drill(args) => link(args.procedure.confirm.output),
            C::Failover(procedure, ..) => link(procedure.confirm.output).advised_as("failover"),
            C::Journal(args) if args.abandon => Profile::new(args.output, Some(Purpose::OpenRun)).advised_as("journal"),
            // The journal is stored in the standby, and must be readable without the primary.
            C::Journal(args) => Profile::new(args.output, Some(Purpose::OpenRun)).needing(STANDBY),
            C::Plan(args) => link(args.output),
            C::Preflight(args) => link(args.output).advised_as("preflight"),
            C::Prune(args) => link(args.confirm.output).advised_as("prune"),
            C::Rejoin(args) => {
                let purpose = Purpose::Rejoin { switched_back: args.switched_back };
                Profile::new(args.shared.confirm.output, Some(purpose)).advised_as("rejoin")
            }
            C::Repair(args) => link(args.output).needing(STANDBY).advised_as("repair"),
            C::RestartServices(args) => promotion(args.confirm.output).needing(NO_ETCD),
            C::Restore(args) => link(args.shared.confirm.output).advised_as("restore"),
            C::Revisions(args) => Profile::new(args.output, Some(Purpose::NextStandby)).advised_as("revisions"),
            C::Rewind(args) if args.is_offline() => undirected(args.output()).needing(NO_ETCD),
            C::Rewind(args) => link(args.output()).needing(args.needs()),
            C::Status(args) => link(args.output.output).advised_as("status"),
            C::Switchover(procedure, _) => link(procedure.confirm.output).advised_as("switchover"),
            C::Undo(args) if args.reclaim.is_some() => undirected(args.confirm.output).advised_as("undo"),
            C::Undo(args) => link(args.confirm.output).advised_as("undo"),
            C::Unlink(args) => link(args.confirm.output).needing(STANDBY),
        }
    }
}
