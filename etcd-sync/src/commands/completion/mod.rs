//! `etcd-sync completion`: prints a shell completion script.

use clap::{Args, Command};
use clap_complete::{Shell, generate};

use crate::output::{CommandOutcome, print};

/// `etcd-sync completion`.
#[derive(Clone, Copy, Debug, Args)]
pub struct CompletionArgs {
    /// bash, elvish, fish, powershell or zsh
    #[arg(value_name = "SHELL")]
    pub shell: Shell,
}

pub fn run(args: CompletionArgs) -> CommandOutcome {
    print(&script(args.shell, "etcd-sync", &crate::command_line()));
    CommandOutcome::Success
}

/// The completion script of a program. It does not offer hidden commands, or hidden flags of the program itself.
pub fn script(shell: Shell, program: &'static str, command: &Command) -> String {
    let mut visible = Command::new(program)
        .version(env!("CARGO_PKG_VERSION"))
        .disable_help_subcommand(true)
        .args(command.get_arguments().filter(|arg| !arg.is_hide_set()))
        .subcommands(command.get_subcommands().filter(|inner| !inner.is_hide_set()).cloned());
    let mut script = Vec::new();
    generate(shell, &mut visible, program, &mut script);
    // Work around clap_complete, whose bash script encodes a dash in the program's name in two different ways. Without
    // this replacement, the flags of subcommands would not be completed.
    String::from_utf8_lossy(&script).replace(&program.replace('-', "__subcmd__"), &program.replace('-', "__"))
}
