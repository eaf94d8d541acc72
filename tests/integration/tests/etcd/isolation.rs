//! `scripts/suite` runs every test in namespaces from which no packet can leave the machine.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

const ADVICE: &str = "run the tests with scripts/suite";

#[test]
fn tests_have_no_route_and_no_resolver_beyond_loopback() -> Result<()> {
    for family in ["-4", "-6"] {
        let output = Command::new("ip").args([family, "route", "show", "table", "all"]).output()?;
        ensure!(output.status.success(), "{output:?}");
        let routes = String::from_utf8(output.stdout)?;
        ensure!(!routes.is_empty() && routes.lines().all(|route| route.contains(" dev lo ")), "{ADVICE}:\n{routes}");
    }
    ensure!(fs::read_to_string("/etc/resolv.conf")? == "nameserver 127.0.0.1\n", "{ADVICE}");
    Ok(())
}

#[test]
fn a_failed_command_leaves_no_process_and_no_file() -> Result<()> {
    let isolate = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/isolate");
    let script = r#"sleep 4242 >/dev/null 2>&1 & touch "$TMPDIR/file"; printf %s "$TMPDIR"; exit 7"#;
    let output = Command::new(isolate).args(["sh", "-c", script]).env_remove("ETCD_SYNC_KEEP").output()?;
    ensure!(output.status.code() == Some(7), "{output:?}");
    let temporary = String::from_utf8(output.stdout)?;
    ensure!(temporary.contains("etcd-sync-") && !Path::new(&temporary).exists(), "{temporary:?} is left");
    for process in fs::read_dir("/proc")? {
        let command = fs::read(process?.path().join("cmdline")).unwrap_or_default();
        ensure!(!String::from_utf8_lossy(&command).contains("sleep\x004242"), "a process is left");
    }
    Ok(())
}
