//! A primary that rejects the credentials is not down.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use etcd_sync_harness::certs::Certs;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_model::journal::State;
use etcd_sync_pair::Side;

use super::*;

const PRIMARY_STATE_UNKNOWN: &str = "the primary may still be up";

/// Two equal clusters, and no synchronizer that receives from the primary.
async fn link_without_synchronizer(primary: ClusterOptions) -> Result<Link> {
    let link = Link::start(primary, ClusterOptions::default()).await?;
    for key in config_keys(3) {
        link.primary.put(&key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    Ok(link)
}

/// Runs a failover with these connection flags for the primary.
async fn failover(link: &Link, primary: &[String], folder: &Path, more: &[&str]) -> Result<Output> {
    let mut args = args(link, primary, folder, more);
    args.push("--yes".to_owned());
    run_command_with(&args, &[], WAIT_TIMEOUT).await
}

fn args(link: &Link, primary: &[String], folder: &Path, more: &[&str]) -> Vec<String> {
    let mut args = vec!["failover".to_owned(), "--accept-unchecked".to_owned()];
    args.extend(primary.iter().cloned());
    args.extend(link.standby.flags(Side::Standby));
    args.push(format!("--journal-folder={}", folder.display()));
    args.extend(more.iter().map(|&flag| flag.to_owned()));
    args
}

/// Checks that the command refused, changed nothing and gave advice.
async fn ensure_refused(link: &Link, output: &Output, printed: &[&str]) -> Result<()> {
    ensure!(output.code == Some(1), "{output:?}");
    for part in printed {
        ensure!(output.stderr.contains(part), "no {part:?} in {}", output.stderr);
    }
    ensure!(role(&link.standby, link).await? == "standby" && journal(link).await?.is_empty(), "{output:?}");
    Ok(())
}

fn endpoints(link: &Link) -> String {
    format!("--primary-endpoints={}", link.primary.endpoints().join(","))
}

#[tokio::test]
async fn rejected_password_does_not_count_as_outage() -> Result<()> {
    let link = link_without_synchronizer(ClusterOptions { auth: true, ..ClusterOptions::default() }).await?;
    let folder = tempfile::tempdir()?;
    let wrong: PathBuf = folder.path().join("wrong");
    std::fs::write(&wrong, "not the password")?;
    let wrong =
        [endpoints(&link), "--primary-user=root".to_owned(), format!("--primary-password-file={}", wrong.display())];
    let output = failover(&link, &wrong, folder.path(), &[]).await?;
    ensure_refused(&link, &output, &[PRIMARY_STATE_UNKNOWN, "--primary-password-file", "it serves nothing"]).await?;
    let output = failover(&link, &wrong[..1], folder.path(), &[]).await?;
    ensure_refused(&link, &output, &[PRIMARY_STATE_UNKNOWN, "--primary-user", "it serves nothing"]).await?;

    // The primary is down during the checks, and recovers at the prompt.
    link.primary.kill_all()?;
    let mut terminal = Terminal::start(&args(&link, &wrong, folder.path(), &[]))?;
    terminal.wait_for("Type failover to continue", WAIT_TIMEOUT).await?;
    link.primary.restart_all().await?;
    terminal.type_line("failover")?;
    let (status, printed) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1) && role(&link.standby, &link).await? == "standby", "{printed}");
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        printed.contains("responds again; the primary may still be up") && printed.contains("--abandon"),
        "{printed}"
    );
    // Resuming the open run repeats the checks.
    let output = failover(&link, &wrong, folder.path(), &[]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("nothing more was changed"), "{output:?}");
    link.primary.kill_all()?;
    let output = failover(&link, &wrong, folder.path(), &[]).await?;
    ensure!(output.is_complete() && role(&link.standby, &link).await? == "primary", "{output:?}");
    ensure!(super::journal(&link).await?[0].state == State::Completed);
    Ok(())
}

#[tokio::test]
async fn rejected_certificate_does_not_count_as_outage() -> Result<()> {
    let link = link_without_synchronizer(ClusterOptions { tls: true, ..ClusterOptions::default() }).await?;
    let folder = tempfile::tempdir()?;
    let (ours, others) = (link.primary.certs().context("it has TLS")?, Certs::create(folder.path())?);
    let with_tls_files = |ca: &Path, client: Option<(&Path, &Path)>| {
        let mut flags = vec![endpoints(&link), format!("--primary-cacert={}", ca.display())];
        flags.extend(client.iter().flat_map(|(cert, key)| {
            [format!("--primary-cert={}", cert.display()), format!("--primary-key={}", key.display())]
        }));
        flags
    };
    for (flags, printed) in [
        (
            with_tls_files(&ours.ca, Some((&others.client_cert, &others.client_key))),
            "etcd does not trust the client certificate",
        ),
        (with_tls_files(&ours.ca, Some((&ours.expired_cert, &ours.expired_key))), "TLS with the primary etcd"),
        (with_tls_files(&ours.ca, None), "etcd asks for a client certificate"),
        (
            with_tls_files(&others.ca, Some((&ours.client_cert, &ours.client_key))),
            "not signed by the CA in --primary-cacert",
        ),
    ] {
        let output = failover(&link, &flags, folder.path(), &[]).await?;
        ensure_refused(&link, &output, &[PRIMARY_STATE_UNKNOWN, printed, "it serves nothing"])
            .await
            .context(printed)?;
    }
    // Every preflight check that needs the primary reports the error too.
    let mut args = vec!["preflight".to_owned(), "-o=json".to_owned()];
    args.extend(with_tls_files(&ours.ca, Some((&ours.expired_cert, &ours.expired_key))));
    args.extend(link.standby.flags(Side::Standby));
    let report = json(&run_command_with(&args, &[], WAIT_TIMEOUT).await?)?;
    for check in ["check", "lag", "role"] {
        let finding = report["findings"].as_array().into_iter().flatten().find(|finding| finding["check"] == check);
        let evidence = finding.map(|finding| finding["evidence"].to_string()).unwrap_or_default();
        ensure!(evidence.contains("the client certificate expired on"), "{check}: {report:#}");
    }
    Ok(())
}

/// The other two members keep the quorum and accept writes.
#[tokio::test]
async fn failover_is_refused_if_only_one_primary_member_hangs() -> Result<()> {
    let link = link_without_synchronizer(ClusterOptions::three()).await?;
    let folder = tempfile::tempdir()?;
    for hangs in 0..2 {
        link.primary.pause_member(hangs)?;
        // Wait for a possible leader election.
        await_until("the other members have a leader", WAIT_TIMEOUT, || async {
            let (a, b) = (link.primary.healthy((hangs + 1) % 3).await, link.primary.healthy((hangs + 2) % 3).await);
            Ok((!a || !b).then(|| format!("{a} {b}")))
        })
        .await?;
        let output = failover(&link, &link.primary.flags(Side::Primary), folder.path(), &[]).await?;
        ensure_refused(&link, &output, &["the primary is up", "lose its writes"]).await?;
        link.primary.resume_member(hangs)?;
    }
    Ok(())
}
