//! Divides the arguments among the plugin, the connection to the parent and the user's command.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use etcd_sync_fleet_core::names::is_dns_label;

const COMMANDS: [&str; 15] = [
    "annotate",
    "api-resources",
    "apply",
    "create",
    "delete",
    "edit",
    "exec",
    "get",
    "label",
    "logs",
    "port-forward",
    "replace",
    "rollout",
    "scale",
    "version",
];

/// kubectl's flags that choose a server or an identity, and take a value.
const CONNECTION_FLAGS: [&str; 17] = [
    "-s",
    "--as",
    "--as-group",
    "--as-uid",
    "--as-user-extra",
    "--certificate-authority",
    "--client-certificate",
    "--client-key",
    "--cluster",
    "--context",
    "--kubeconfig",
    "--password",
    "--server",
    "--tls-server-name",
    "--token",
    "--user",
    "--username",
];

/// kubectl's other flags that may precede the command, and take a value.
const GLOBAL_FLAGS: [&str; 7] = ["-n", "-v", "--cache-dir", "--kuberc", "--namespace", "--request-timeout", "--v"];

const EXAMPLES: &str = "\
All other arguments are kubectl's; see `kubectl clusternet COMMAND --help`.
The exit code is kubectl's too.

Examples:
  kubectl clusternet apply -f examples/applications/
  kubectl clusternet rollout status -n rollout etcd-sync
  kubectl clusternet get pods --cluster-id=ID --child-kubeconfig=child.yaml";

/// Run kubectl against the hub's shadow API, or against a child cluster
#[derive(Debug, Parser)]
#[command(name = "kubectl-clusternet", version, after_help = EXAMPLES, arg_required_else_help = true)]
pub struct Cli {
    /// kubectl command to run
    #[arg(value_parser = COMMANDS)]
    pub command: String,

    /// Child to reach through the hub's proxy
    #[arg(long, value_name = "ID", requires = "child_kubeconfig", value_parser = cluster_id)]
    pub cluster_id: Option<String>,

    /// Kubeconfig with a token or a client certificate for the child
    #[arg(long, value_name = "FILE", requires = "cluster_id")]
    pub child_kubeconfig: Option<PathBuf>,

    /// User to impersonate in the child
    #[arg(long, value_name = "USER", requires = "cluster_id")]
    pub clusternet_as: Option<String>,

    /// Group to impersonate in the child; can be repeated
    #[arg(long, value_name = "GROUP", requires = "clusternet_as")]
    pub clusternet_as_group: Vec<String>,

    /// UID to impersonate in the child
    #[arg(long, value_name = "UID", requires = "clusternet_as")]
    pub clusternet_as_uid: Option<String>,

    /// kubectl's flags for the connection to the parent.
    #[arg(skip)]
    pub connection: Vec<OsString>,

    /// The other arguments of the command.
    #[arg(skip)]
    pub arguments: Vec<OsString>,
}

/// The plugin's own command line, for generated documentation.
pub fn command_line() -> clap::Command {
    Cli::command()
}

impl Cli {
    /// Reads the arguments, beginning with the program's name.
    pub fn read(mut given: impl Iterator<Item = OsString>) -> Result<Cli, clap::Error> {
        let mut own = Vec::from_iter(given.next());
        let mut connection = Vec::new();
        let mut arguments = Vec::new();
        let mut definition = command_line();
        let mut words = Vec::new();
        while let Some(argument) = given.next() {
            let text = argument.to_string_lossy().into_owned();
            let flag = flag_name(&text);
            let is_own = flag
                .strip_prefix("--")
                .is_some_and(|long| definition.get_arguments().any(|it| it.get_long() == Some(long)));
            let (list, takes_value) = match flag {
                "--" => {
                    arguments.extend([argument].into_iter().chain(given));
                    break;
                }
                "" => {
                    words.push(text.clone());
                    (if words.len() == 1 { &mut own } else { &mut arguments }, false)
                }
                "--user" if creates_binding(&words) => (&mut arguments, true),
                "--insecure-skip-tls-verify" => (&mut connection, false),
                _ if CONNECTION_FLAGS.contains(&flag) => (&mut connection, true),
                _ if GLOBAL_FLAGS.contains(&flag) => (&mut arguments, true),
                _ if is_own || words.is_empty() => (&mut own, is_own),
                _ => (&mut arguments, false),
            };
            list.push(argument);
            if takes_value && flag == text {
                list.extend(given.next());
            }
        }
        let cli = Cli { connection, arguments, ..Cli::try_parse_from(own)? };
        let needs_pod = matches!(cli.command.as_str(), "exec" | "logs" | "port-forward");
        if needs_pod && cli.cluster_id.is_none() && !cli.has_flag(&["-h", "--help"]) {
            let message = "pods run only in children; add --cluster-id and --child-kubeconfig";
            return Err(definition.error(ErrorKind::MissingRequiredArgument, message));
        }
        Ok(cli)
    }

    /// Whether the command has one of these flags.
    pub fn has_flag(&self, names: &[&str]) -> bool {
        self.arguments.iter().take_while(|it| *it != "--").any(|it| names.contains(&flag_name(&it.to_string_lossy())))
    }
}

/// A flag without its value, or an empty string for another argument.
fn flag_name(argument: &str) -> &str {
    match argument.as_bytes() {
        [b'-', b'-', ..] => argument.split('=').next().unwrap_or(argument),
        [b'-', _, ..] => argument.get(..2).unwrap_or(argument),
        _ => "",
    }
}

/// Whether the command creates a role binding, where `--user` names an RBAC subject instead of a kubeconfig user.
fn creates_binding(words: &[String]) -> bool {
    matches!(words, [command, kind, ..] if command == "create" && kind.ends_with("rolebinding"))
}

fn cluster_id(text: &str) -> Result<String, &'static str> {
    is_dns_label(text).then(|| text.to_owned()).ok_or("use an ID that `kubectl get mcls -A` shows")
}
