//! Ends the servers of a test that is killed, and so runs no destructors.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

/// Waits for the end of its input, then kills its own process group. The kernel sends SIGHUP to that group if it has a
/// paused server when the test ends.
const SCRIPT: &str = "trap '' HUP; read -r line; kill -s KILL 0";

/// The leader of the servers' process group. Only this process holds the other end of its input, and the kernel closes
/// that however this process ends.
static WATCHDOG: LazyLock<Child> = LazyLock::new(|| {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", SCRIPT]).process_group(0);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.spawn().expect("/bin/sh starts")
});

/// Makes the command and its descendants end when this process ends.
pub fn supervise(command: &mut Command) {
    command.process_group(WATCHDOG.id().cast_signed());
}
