//! Files and values as people save and type them, and the limits on input.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::certs::{issue_version_1, openssl};
use etcd_sync_harness::daemon::{Output, run_command, run_command_with, run_program};
use etcd_sync_harness::etcd::{ClusterOptions, PASSWORD};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::tools;

const ENCRYPTION: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  providers:\n  - identity: {}\n";

async fn link() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    Ok(link)
}

/// Writes a file, and returns the flag that names it.
fn file(folder: &Path, flag: &str, content: impl AsRef<[u8]>) -> Result<String> {
    std::fs::write(folder.join(flag), content)?;
    Ok(format!("--{flag}={}", folder.join(flag).display()))
}

/// Runs `plan` with these flags in place of the link's own of the same names.
async fn plan(link: &Link, flags: &[&str]) -> Result<Output> {
    let name = |flag: &str| flag.split('=').next().map(str::to_owned);
    let mut args = link.flags(&[]);
    args.retain(|arg| !flags.iter().any(|flag| name(flag) == name(arg)));
    run_command(&["plan"].iter().chain(flags).map(|&arg| arg.to_owned()).chain(args).collect::<Vec<_>>()).await
}

#[tokio::test]
async fn edited_backup_is_restorable_and_printed_restore_command_works() -> Result<()> {
    let (link, folder) = (link().await?, tempfile::tempdir()?);
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let (surplus, backup) = ("/registry/configmaps/team-a/own", folder.path().join("my backups/a;b.jsonl"));
    link.standby.put(surplus, "own").await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    std::fs::create_dir(folder.path().join("my backups"))?;
    let pruned = link.run("prune", &["--yes", &format!("--backup={}", backup.display())]).await?;
    let line = pruned.stdout.lines().find_map(|line| line.strip_prefix("To restore them: etcd-sync "));
    let script = format!("\"$0\" {} --yes \"$@\"", line.with_context(|| format!("{pruned:?}"))?);
    let args = [vec!["-c".to_owned(), script, tools::etcd_sync()?.display().to_string()], link.flags(&[])].concat();

    let text = std::fs::read_to_string(&backup)?;
    for edited in [text.trim_end().to_owned(), format!("{text}\n"), text.replace('\n', "\r\n")] {
        std::fs::write(&backup, edited)?;
        let output = run_program(Path::new("/bin/sh"), &args, &[], WAIT_TIMEOUT).await?;
        ensure!(link.standby.get(surplus).await?.is_some_and(|kv| kv.value == "own"), "{output:?}");
        link.standby.delete(surplus).await?;
    }
    Ok(())
}

#[tokio::test]
async fn yaml_files_may_end_in_a_separator_and_have_keys_without_values() -> Result<()> {
    let (link, folder) = (link().await?, tempfile::tempdir()?);
    let config = "---\nexclude-namespace: [team-a]\nrule:\n  # - exclude secrets\n---\n";
    let utf16: Vec<u8> = format!("\u{feff}{config}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let encryption = file(folder.path(), "encryption-config", format!("{ENCRYPTION}---\n"))?;
    for content in [config.as_bytes(), &utf16] {
        let output = plan(&link, &[&file(folder.path(), "config", content)?, &encryption, "--verbose"]).await?;
        ensure!(output.code == Some(0) && output.contains_text("excluded namespace team-a"), "{output:?}");
    }
    for (flag, text) in
        [("config", "link: a\n---\nlink: b\n".to_owned()), ("encryption-config", [ENCRYPTION; 2].join("---\n"))]
    {
        let output = plan(&link, &[&file(folder.path(), flag, text)?]).await?;
        ensure!(
            output.code == Some(2) && output.contains_text(flag) && output.contains_text("several YAML documents"),
            "{output:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn credentials_are_read_as_etcdctl_reads_them() -> Result<()> {
    let link = Link::start(ClusterOptions::default().secured(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let (certs, folder) = (link.primary.certs().context("it has TLS")?, tempfile::tempdir()?);
    let folder = folder.path();
    issue_version_1(folder, &certs.ca, &certs.ca_key, "old-client")?;
    let as_on_windows = |flag, from: &Path| {
        file(folder, flag, format!("\u{feff}{}", std::fs::read_to_string(from)?.replace('\n', "\r\n")))
    };
    let flags = [
        as_on_windows("primary-cacert", &certs.ca)?,
        as_on_windows("primary-cert", &folder.join("v1.crt"))?,
        as_on_windows("primary-key", &folder.join("v1.key"))?,
        file(folder, "primary-password-file", format!("{PASSWORD}\n\n"))?,
    ];
    let output = plan(&link, &flags.each_ref().map(String::as_str)).await?;
    ensure!(output.code == Some(0), "{output:?}");

    openssl(folder, "pkey -in v1.key -aes256 -passout pass:secret -out pkcs8.key").await?;
    openssl(folder, "ec -in v1.key -aes256 -passout pass:secret -out legacy.key").await?;
    for (key, cause) in
        [("pkcs8.key", "has a passphrase"), ("legacy.key", "has a passphrase"), ("v1.key", "does not belong")]
    {
        let output = plan(&link, &[&format!("--primary-key={}", folder.join(key).display())]).await?;
        ensure!(output.code == Some(2) && output.contains_text(key) && output.contains_text(cause), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn flag_values_are_accepted_in_common_formats() -> Result<()> {
    let link = link().await?;
    let daemon = link.daemon(&["--copy-bytes-per-second=8Gi"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    for size in ["8GB", "16MiB"] {
        link.daemon(&[&format!("--copy-bytes-per-second={size}")])?.wait_line("leader", WAIT_TIMEOUT).await?;
    }
    for (command, word) in [("check", "table"), ("status", "text")] {
        let output = link.run(command, &["-o", word]).await?;
        ensure!(output.code == Some(0), "{output:?}");
    }
    let output = link.run("plan", &["--exclude-namespace", "other, team-a", "--verbose"]).await?;
    ensure!(output.contains_text("excluded namespace team-a"), "{output:?}");
    let output = link.run("check", &["--timeout", "90"]).await?;
    ensure!(output.code == Some(2) && output.contains_text("like 90s"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn unused_environment_variables_produce_a_hint() -> Result<()> {
    let variables = [
        ("ETCD_SYNC_PRIMARY_ENDPOINT", "http://127.0.0.1:1"),
        ("ETCDCTL_ENDPOINTS", "http://127.0.0.1:1"),
        ("ETCD_SYNC_MONITOR_PORT_80_TCP", "set by Kubernetes"),
    ];
    let output = run_command_with(&["status".to_owned()], &variables, WAIT_TIMEOUT).await?;
    ensure!(
        output.contains_text("did you mean ETCD_SYNC_PRIMARY_ENDPOINTS?") && !output.contains_text("MONITOR_PORT"),
        "{output:?}"
    );
    ensure!(output.code == Some(2) && output.contains_text("ETCDCTL_* variables are not read"), "{output:?}");
    Ok(())
}

/// Runs a command with at most 512 MiB of data and 10 s of CPU time. Nothing listens at its endpoints.
async fn run_with_resource_limits(flags: &[&str]) -> Result<Output> {
    let program = tools::etcd_sync()?.display().to_string();
    let start = ["-c", "ulimit -d 524288 && ulimit -t 10 && exec \"$0\" \"$@\"", &program];
    let endpoints = ["--primary-endpoints=http://127.0.0.1:1", "--standby-endpoints=http://127.0.0.1:2"];
    let is_given = |flag: &&&str| flags.iter().any(|given| given.split('=').next() == flag.split('=').next());
    let args = start.iter().chain(flags).chain(endpoints.iter().filter(|flag| !is_given(flag)));
    run_program(Path::new("/bin/sh"), &args.map(|&arg| arg.to_owned()).collect::<Vec<_>>(), &[], WAIT_TIMEOUT).await
}

#[tokio::test]
async fn an_endless_file_is_refused() -> Result<()> {
    let cases: [&[&str]; 10] = [
        &["plan", "--config=/dev/zero"],
        &["plan", "--rules-file=/dev/zero"],
        &["plan", "--profiles-file=/dev/zero"],
        &["plan", "--encryption-config=/dev/zero"],
        &["plan", "--primary-endpoints=https://127.0.0.1:1", "--primary-cacert=/dev/zero"],
        &["plan", "--primary-user=a", "--primary-password-file=/dev/zero"],
        &["restart-services", "--dry-run", "--standby-kubeconfig=/dev/zero"],
        &[
            "restart-services",
            "--dry-run",
            "--standby-api-server=https://127.0.0.1:1",
            "--standby-api-token-file=/dev/zero",
        ],
        &[
            "restart-services",
            "--dry-run",
            "--standby-api-server=https://127.0.0.1:1",
            "--standby-api-cacert=/dev/zero",
        ],
        &["run", "--listen=127.0.0.1:0", "--encryption-config=/dev/zero"],
    ];
    for flags in cases {
        let output = run_with_resource_limits(flags).await?;
        ensure!(
            output.code == Some(2) && output.contains_text("/dev/zero") && output.contains_text("larger than"),
            "{flags:?}: {output:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn oversized_or_deeply_nested_input_is_rejected() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let rules = |count: usize, indent: &str| {
        (0..count).map(|i| format!("{indent}exclude secrets name=s-{i}\n")).collect::<String>()
    };
    for (flag, text, cause) in [
        ("rules-file", rules(100_000, ""), "larger than"),
        ("rules-file", rules(1_001, ""), "the limit is 1000"),
        ("config", format!("rule:\n{}", rules(100_000, "- ")), "larger than"),
        ("config", format!("rule:\n{}", rules(1_001, "- ")), "the limit is 1000"),
        ("config", format!("rule: {}a{}", "[".repeat(100), "]".repeat(100)), "64 levels"),
    ] {
        let output = run_with_resource_limits(&["plan", &file(folder.path(), flag, text)?]).await?;
        ensure!(output.code == Some(2) && output.contains_text(cause), "{flag}: {output:?}");
    }
    Ok(())
}
