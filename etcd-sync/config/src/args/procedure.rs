//! The flags of `switchover`, `failover` and `journal`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::flags::{Switch, duration, number, some_text};

use super::{ConfirmArgs, DnsArgs, ReadinessArgs, RestartArgs, TableOutput};

/// What all commands with a journal have in common.
#[derive(Clone, Debug, Args)]
pub struct ProcedureArgs {
    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// Go on although these checks of the preflight fail; not for missed keys
    #[arg(long, value_name = "CHECK,...", value_delimiter = ',', value_parser = some_text, help_heading = "Guards")]
    pub accept: Vec<String>,

    /// Folder for a copy of the journal; default: etcd-sync in the user's state folder (~/.local/state)
    #[arg(long, value_name = "FOLDER", help_heading = "Journal")]
    pub journal_folder: Option<PathBuf>,

    /// How long each comparison may take (1s to 1d)
    #[arg(
        long, value_name = "DURATION", default_value = "10m", value_parser = duration("1s", "1d"),
        help_heading = "Limits"
    )]
    pub timeout: Duration,

    /// What is checked first.
    #[command(flatten)]
    pub readiness: ReadinessArgs,

    /// The domain.
    #[command(flatten)]
    pub dns: DnsArgs,

    /// What is restarted in the end.
    #[command(flatten)]
    pub restart: RestartArgs,

    /// Shell command that is run before the pods of Elasticsearch are restarted, where there are any, such as
    /// "bash /root/ensure-asm-template.sh"; --restart-timeout is its limit too. If it fails, they are restarted all the same
    #[arg(long, value_name = "COMMAND", value_parser = some_text, help_heading = "Restarts")]
    pub before_elasticsearch_command: Option<String>,
}

/// `etcd-sync switchover`.
#[derive(Clone, Debug, Args)]
pub struct SwitchoverArgs {
    /// Shared with `failover`.
    #[command(flatten)]
    pub procedure: ProcedureArgs,

    /// Mark the primary as demoted, in its own etcd: its user needs the permission to write there
    #[arg(long, switch = true, help_heading = "Primary")]
    pub mark_primary_demoted: bool,

    /// Shell command that stops the primary's API servers; without it the command shows what to do, and waits
    #[arg(long, value_name = "COMMAND", value_parser = some_text, help_heading = "Primary")]
    pub stop_writers_command: Option<String>,

    /// How long to wait until nobody writes to the primary any more (1s to 1d)
    #[arg(
        long, value_name = "DURATION", default_value = "15m", value_parser = duration("1s", "1d"),
        help_heading = "Limits"
    )]
    pub writers_timeout: Duration,

    /// How long to wait until the standby has the primary's last revision (1s to 1d)
    #[arg(
        long, value_name = "DURATION", default_value = "5m", value_parser = duration("1s", "1d"),
        help_heading = "Limits"
    )]
    pub drain_timeout: Duration,

    /// Go on although this many values differ, as the comparison has counted them
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX), help_heading = "Guards")]
    pub accept_mismatched: Option<u64>,
}

/// `etcd-sync failover`.
#[derive(Clone, Debug, Args)]
pub struct FailoverArgs {
    /// Shared with `switchover`.
    #[command(flatten)]
    pub procedure: ProcedureArgs,

    /// Go on although this many keys were missed at the last check: what they own is deleted by the standby's garbage
    /// collector, and with Machine objects virtual machines are destroyed
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX), help_heading = "Guards")]
    pub accept_missing: Option<u64>,

    /// Go on although it is not known whether keys are missed
    #[arg(long, switch = false, help_heading = "Guards")]
    pub accept_unchecked: bool,

    /// Go on although the primary answers; WORDS: "it serves nothing" where no user is served there, "lose its writes" where it takes writes
    #[arg(long, value_name = "WORDS", value_parser = some_text, help_heading = "Guards")]
    pub despite_live_primary: Option<String>,

    /// How long the primary must serve nothing before it counts as gone: an election is no end (1s to 10m)
    #[arg(
        long, value_name = "DURATION", default_value = "30s", value_parser = duration("1s", "10m"),
        help_heading = "Limits"
    )]
    pub silent_for: Duration,
}

/// `etcd-sync journal`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Output")]
pub struct JournalArgs {
    /// The run to show; default: a list of all
    #[arg(value_name = "RUN")]
    pub run: Option<String>,

    /// Form of the output on stdout
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    pub output: TableOutput,

    /// Give up the run that is not finished, as long as nothing was promoted: the mark on the primary is cleared
    #[arg(long, switch = false, help_heading = "Guards")]
    pub abandon: bool,

    /// Folder with the copies of the journal, as with `switchover`
    #[arg(long, value_name = "FOLDER")]
    pub journal_folder: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use common_runtime::config::Environment;

    use crate::SOURCES;
    use crate::config::Config;

    #[test]
    fn a_command_for_elasticsearch_needs_a_restart_of_it() {
        let given = |label: &str| {
            let sides = ["--primary-endpoints=http://a:2379", "--standby-endpoints=http://b:2379"];
            let args = ["etcd-sync", "failover", sides[0], sides[1], "--before-elasticsearch-command=true", label];
            let environment = Environment::new();
            let cli = SOURCES.parse(args, &environment).map_err(|error| error.to_string())?;
            Config::new(cli, &environment).map_err(|error| error.to_string())
        };
        given("--restart-labels=service_name=cpaas-elasticsearch").unwrap();
        let error = given("--restart-labels=none").unwrap_err();
        assert!(error.contains("does nothing without --restart-labels service_name=cpaas-elasticsearch"), "{error}");
    }
}
