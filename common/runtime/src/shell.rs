//! Runs shell commands that the operator has configured.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

/// The failure of a command. Callers put the command's name before the message. The message is stored in the journal,
/// so it omits the command's output.
#[derive(Debug, thiserror::Error)]
pub enum ShellError {
    #[error("cannot be run through sh: {0}")]
    Start(#[from] std::io::Error),
    #[error("failed ({0}); see its output above")]
    Failed(ExitStatus),
    #[error(
        "did not finish within {0} s, so its shell was killed; see its output above, and check whether any process \
         that it started is still running"
    )]
    Timeout(u64),
}

/// Runs a command line with `sh -c`, with `name` as `$0` and `args` as `$1` and so on.
///
/// The command shares this process's directory and process group, so Ctrl-C reaches it. Its output goes to stderr,
/// because stdout is for data.
pub async fn run(
    text: &str,
    name: &str,
    args: &[String],
    variables: &[(&str, String)],
    limit: Duration,
) -> Result<(), ShellError> {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(text).arg(name).args(args).envs(variables.iter().map(|(name, value)| (name, value)));
    shell.stdin(Stdio::null()).stdout(Stdio::from(std::io::stderr())).kill_on_drop(true);
    let mut child = shell.spawn()?;
    match timeout(limit, child.wait()).await {
        Ok(status) => match status? {
            status if status.success() => Ok(()),
            status => Err(ShellError::Failed(status)),
        },
        Err(_) => {
            let _ = child.kill().await;
            Err(ShellError::Timeout(limit.as_secs()))
        }
    }
}
