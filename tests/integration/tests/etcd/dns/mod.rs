//! `dns switch` and `dns verify` against BIND, as authoritative server and as caching resolver.

mod authoritative;
mod parent_zone;
mod prediction;
mod program;
mod readme;
mod reports;
mod resolver;
mod setup;

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::daemon::{Output, run_command_with};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_harness::{ports, tools};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinHandle;

const NAME: &str = "global.example.test";
const OLD: &str = "global 2 IN A 10.0.0.1\nglobal 2 IN AAAA fd00::1\n";
const NEW: &str = "--dns-address=10.0.0.2,fd00::2";

/// A zone with the name, a resolver in front of it, and a key file.
struct Fixture {
    primary: Bind,
    resolver: Bind,
    key: Key,
    folder: TempDir,
}

impl Fixture {
    async fn start(records: &str) -> Result<Fixture> {
        let key = Key::new("failover-key")?;
        let zone =
            Zone::Primary { name: "example.test".into(), records: records.into(), update: Some(key.name.clone()) };
        let closed = Zone::Primary { name: "closed.test".into(), records: OLD.into(), update: None };
        let primary = Bind::start(std::slice::from_ref(&key), &[zone, closed]).await?;
        let forward = |name: &str| Zone::Forward { name: name.into(), port: primary.port() };
        let resolver = Bind::start(&[], &[forward("example.test"), forward("closed.test")]).await?;
        let folder = tempfile::tempdir()?;
        key.write(&folder.path().join("key"))?;
        Ok(Fixture { primary, resolver, key, folder })
    }

    fn key_file(&self) -> PathBuf {
        self.folder.path().join("key")
    }

    fn query_flags(&self) -> Vec<String> {
        vec![
            format!("--domain={NAME}"),
            NEW.to_owned(),
            "--dns-ttl=2".to_owned(),
            format!("--dns-authoritative={}", self.primary.address()),
            format!("--dns-resolver={}", self.resolver.address()),
            "--dns-verify-timeout=30s".to_owned(),
        ]
    }

    fn update_flags(&self) -> Vec<String> {
        let mut flags = self.query_flags();
        flags.push(format!("--dns-server={}", self.primary.address()));
        flags.push("--dns-zone=example.test".to_owned());
        flags.push(format!("--dns-tsig-key-file={}", self.key_file().display()));
        flags
    }

    /// The sorted addresses that `dns verify` gets from a server.
    async fn addresses(&self, server: &str) -> Result<Vec<String>> {
        let mut flags = self.query_flags();
        flags.retain(|flag| !flag.starts_with("--dns-authoritative") && !flag.starts_with("--dns-verify"));
        flags.retain(|flag| !flag.starts_with("--dns-resolver"));
        let more = [format!("--dns-authoritative={server}"), format!("--dns-resolver={server}")];
        flags.extend(more);
        flags.extend(["--dns-verify-timeout=0".to_owned(), "-o=json".to_owned()]);
        let output = dns("verify", &flags, &[]).await?;
        let answer: Value = serde_json::from_str(&output.stdout).with_context(|| output.stderr.clone())?;
        let found = answer["answers"][1]["addresses"].as_array().with_context(|| format!("{answer}"))?;
        Ok(found.iter().filter_map(|address| address.as_str().map(str::to_owned)).collect())
    }
}

async fn dns(command: &str, flags: &[String], env: &[(&str, &str)]) -> Result<Output> {
    let args: Vec<String> = ["dns".to_owned(), command.to_owned()].iter().chain(flags).cloned().collect();
    let output = run_command_with(&args, env, WAIT_TIMEOUT).await?;
    ensure!(!output.stderr.contains("panicked"), "{}", output.stderr);
    Ok(output)
}

fn with_extra_flags(mut flags: Vec<String>, more: &[&str]) -> Vec<String> {
    flags.extend(more.iter().map(|&flag| flag.to_owned()));
    flags
}

/// Asserts the exit code, and that stderr contains all `parts`.
fn assert_exit(output: &Output, code: i32, parts: &[&str]) {
    assert_eq!(output.code, Some(code), "{}\n{}", output.stdout, output.stderr);
    for part in parts {
        assert!(output.stderr.contains(part), "no {part:?} in {}", output.stderr);
    }
}

#[tokio::test]
async fn switch_updates_ipv4_and_ipv6_and_waits_for_cache_expiry() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    // The resolver now caches the old answer.
    assert_eq!(fixture.addresses(&fixture.resolver.address()).await?, ["10.0.0.1", "fd00::1"]);
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--yes"]), &[]).await?;
    assert_exit(&output, 0, &[]);
    for part in [
        "Now:    10.0.0.1, fd00::1 (TTL 2s)\n",
        "  global.example.test. 2 IN A 10.0.0.2\n",
        "\nprereq yxrrset global.example.test. AAAA fd00::1\n",
        "good    authoritative 127.0.0.1:",
        "good    resolver 127.0.0.1:",
        "points at the target on every server queried (2).\n",
    ] {
        assert!(output.stdout.contains(part), "no {part:?} in {}", output.stdout);
    }
    let changed = "Changed: global.example.test pointed at 10.0.0.1, fd00::1 and now points at 10.0.0.2, fd00::2.";
    assert!(output.contains_text(changed), "{}", output.stdout);
    assert!(output.stdout.lines().all(|line| line.len() <= 80 || line.contains("nsupdate -k")), "{}", output.stdout);
    for bind in [&fixture.primary, &fixture.resolver] {
        assert_eq!(fixture.addresses(&bind.address()).await?, ["10.0.0.2", "fd00::2"]);
    }
    // A second run has nothing to do and needs no confirmation.
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["-o=json"]), &[]).await?;
    assert_exit(&output, 0, &[]);
    let reported: Value = serde_json::from_str(&output.stdout)?;
    assert_eq!(
        (&reported["switched"], &reported["verified"]["verdict"]),
        (&json!({"kind": "already"}), &json!("good"))
    );
    assert_eq!(fixture.primary.count_lines("adding an RR at"), 2, "{}", fixture.primary.tail());
    let all = format!("{}{}", output.stdout, output.stderr);
    assert!(!all.contains(&fixture.key.secret), "the secret is shown");
    Ok(())
}

#[tokio::test]
async fn a_rejected_update_says_what_to_do_and_changes_nothing() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    let folder = fixture.folder.path();
    let key = |name: &str, key: Key| -> Result<String> {
        let file = folder.join(name);
        key.write(&file)?;
        Ok(format!("--dns-tsig-key-file={}", file.display()))
    };
    let unknown = key("unknown", Key::new("unknown")?)?;
    let secret = key("secret", Key::new(&fixture.key.name)?)?;
    let algorithm = key("algorithm", Key { algorithm: "hmac-sha512".into(), ..fixture.key.clone() })?;
    let (closed_name, closed_zone) = ("--domain=global.closed.test".to_owned(), "--dns-zone=closed.test".to_owned());
    let foreign = ["--domain=global.foreign.test".to_owned(), "--dns-zone=foreign.test".to_owned()];
    for (changes, parts) in [
        (&[unknown][..], ["does not know the TSIG key unknown", "(BADKEY)"]),
        (&[secret], ["has a different secret for the TSIG key failover-key", "(BADSIG)"]),
        (&[algorithm], ["does not know the TSIG key failover-key with that algorithm", "(BADKEY)"]),
        (&[closed_name, closed_zone], ["refused to update the zone closed.test", "allow-update or update-policy"]),
        (&foreign, ["the server returned an error: REFUSED", "primary server of --dns-zone"]),
    ] {
        let mut flags = with_extra_flags(fixture.update_flags(), &["--yes"]);
        for change in changes {
            let (name, _) = change.split_once('=').context("a flag")?;
            flags.retain(|flag| !flag.starts_with(&format!("{name}=")));
            flags.push(change.clone());
        }
        let output = dns("switch", &flags, &[]).await?;
        assert_exit(&output, 2, &parts);
        assert_exit(&output, 2, &["nothing was changed: "]);
        assert!(!output.stderr.contains(&fixture.key.secret) && !output.stdout.contains(&fixture.key.secret));
    }
    let mut unsigned = with_extra_flags(fixture.update_flags(), &["--yes"]);
    unsigned.retain(|flag| !flag.starts_with("--dns-tsig-key-file"));
    assert_exit(
        &dns("switch", &unsigned, &[]).await?,
        2,
        &["without a TSIG key, because --dns-tsig-key-file is not set"],
    );
    assert_eq!(fixture.addresses(&fixture.primary.address()).await?, ["10.0.0.1", "fd00::1"]);
    Ok(())
}

#[tokio::test]
async fn switch_reports_conflicting_records() -> Result<()> {
    let alias = Fixture::start("global IN CNAME other\nother IN A 10.0.0.1\n").await?;
    let output = dns("switch", &with_extra_flags(alias.update_flags(), &["--yes"]), &[]).await?;
    assert_exit(
        &output,
        2,
        &["global.example.test is an alias (CNAME) of other.example.test", "--domain other.example.test"],
    );
    Ok(())
}

#[tokio::test]
async fn printed_nsupdate_script_switches_the_domain() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--dry-run"]), &[]).await?;
    let (_, script) =
        output.stdout.split_once("To do it by hand, if the zone accepts dynamic updates:\n").context("it is shown")?;
    let pasted = tokio::process::Command::new("bash").args(["-ec", script]).output().await?;
    assert!(pasted.status.success(), "{pasted:?}\n{script}");
    assert_eq!(fixture.addresses(&fixture.primary.address()).await?, ["10.0.0.2", "fd00::2"]);
    Ok(())
}

#[tokio::test]
async fn unreachable_server_is_reported_with_manual_steps() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    fixture.primary.pause()?;
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--dry-run"]), &[]).await?;
    assert_exit(&output, 2, &["nothing was changed: 127.0.0.1:", "no answer within"]);
    assert!(output.stdout.contains("\nupdate add global.example.test. 2 A 10.0.0.2\n"), "{}", output.stdout);
    fixture.primary.resume()?;
    fixture.primary.kill()?;
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--yes", "-o=json"]), &[]).await?;
    assert_exit(&output, 2, &["the server cannot be reached: Connection refused"]);
    let reported: Value = serde_json::from_str(&output.stdout)?;
    assert_eq!(reported["change"]["addresses"], json!(["10.0.0.2", "fd00::2"]));
    // Verification fails if the address is unknown.
    let mut flags = fixture.query_flags();
    flags.retain(|flag| !flag.starts_with("--dns-verify-timeout"));
    let output = dns("verify", &with_extra_flags(flags, &["--dns-verify-timeout=0"]), &[]).await?;
    assert_exit(&output, 1, &["no authoritative and no resolver server answered"]);
    Ok(())
}

#[tokio::test]
async fn custom_command_switches_the_domain() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    let seen = fixture.folder.path().join("seen");
    let program = tools::etcd_sync()?;
    let updates: Vec<String> = fixture.update_flags().iter().map(|flag| format!("'{flag}'")).collect();
    let script = format!(
        "echo \"$ETCD_SYNC_DNS_ACTION $ETCD_SYNC_DNS_NAME $ETCD_SYNC_DNS_ADDRESSES $ETCD_SYNC_DNS_TTL \
         $ETCD_SYNC_DNS_OLD_ADDRESSES [$ETCD_SYNC_DNS_RUN] / $*\" > '{}'; echo noise; '{}' dns switch {} --yes",
        seen.display(),
        program.display(),
        updates.join(" ")
    );
    let flags = with_extra_flags(fixture.query_flags(), &["--yes", "-o=json", &format!("--dns-command={script}")]);
    let output = dns("switch", &flags, &[]).await?;
    assert_exit(&output, 0, &["noise"]);
    let reported: Value = serde_json::from_str(&output.stdout)?;
    assert_eq!((&reported["switched"]["kind"], &reported["verified"]["verdict"]), (&json!("ran"), &json!("good")));
    assert_eq!(
        std::fs::read_to_string(&seen)?.trim(),
        "set global.example.test 10.0.0.2,fd00::2 2 10.0.0.1,fd00::1 [] / set global.example.test 10.0.0.2 fd00::2"
    );
    // The command does not run again once the name is switched.
    std::fs::remove_file(&seen)?;
    let output = dns("switch", &flags, &[]).await?;
    assert_exit(&output, 0, &[]);
    assert!(output.stdout.contains("\"already\"") && !seen.exists());
    Ok(())
}

#[tokio::test]
async fn failed_command_is_reported_with_its_output() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    for (script, more, parts) in [
        ("echo first >&2; echo 'no such zone'; exit 3", "30s", ["exit status: 3", "no such zone"]),
        ("exit 1", "30s", ["exit status: 1", "Check whether the record changed"]),
        ("echo waiting >&2; exec sleep 600", "5s", ["did not finish within 5 s, so its shell was killed", "waiting\n"]),
    ] {
        let limit = format!("--dns-command-timeout={more}");
        let flags = with_extra_flags(fixture.query_flags(), &["--yes", &limit, &format!("--dns-command={script}")]);
        assert_exit(&dns("switch", &flags, &[]).await?, 2, &parts);
    }
    Ok(())
}

#[tokio::test]
async fn switch_waits_for_manual_change() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    let args = [&["dns".to_owned(), "switch".to_owned()], &fixture.query_flags()[..]].concat();
    let terminal = Terminal::start(&args)?;
    terminal.wait_for("This command changes nothing", WAIT_TIMEOUT).await?;
    terminal.wait_for("does NOT point at the target yet", WAIT_TIMEOUT).await?;
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--yes"]), &[]).await?;
    assert_exit(&output, 0, &[]);
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    assert!(status.success() && shown.contains("points at the target on every server queried (2)."), "{shown}");
    Ok(())
}

#[tokio::test]
async fn switch_requires_confirmation() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    let output = dns("switch", &fixture.update_flags(), &[]).await?;
    assert_exit(&output, 1, &["nothing was changed: there is no terminal to ask on"]);
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["-o=json"]), &[]).await?;
    assert_exit(&output, 1, &["JSON output cannot ask"]);
    let args = [&["dns".to_owned(), "switch".to_owned()], &fixture.update_flags()[..]].concat();
    for (typed, code) in [("yes", 1), (NAME, 0)] {
        let mut terminal = Terminal::start(&args)?;
        terminal.wait_for("Type the name (global.example.test) to change it", WAIT_TIMEOUT).await?;
        terminal.type_line(typed)?;
        let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
        assert_eq!(status.code(), Some(code), "{shown}");
    }
    Ok(())
}

#[tokio::test]
async fn answer_cached_past_timeout_is_reported_with_ttl() -> Result<()> {
    let fixture = Fixture::start("global 600 IN A 10.0.0.1\n").await?;
    assert_eq!(fixture.addresses(&fixture.resolver.address()).await?, ["10.0.0.1"]);
    let mut flags = with_extra_flags(fixture.update_flags(), &["--yes"]);
    flags.retain(|flag| !flag.starts_with("--dns-verify-timeout"));
    flags.push("--dns-verify-timeout=5s".to_owned());
    let output = dns("switch", &flags, &[]).await?;
    assert_exit(
        &output,
        1,
        &["does NOT point at the target yet: 1 of 2 gave a different answer", "flush that resolver's cache"],
    );
    assert!(output.stdout.contains("OLD     resolver 127.0.0.1:"), "{}", output.stdout);
    // Check only for the old address, because the resolver may also return the new one by now.
    assert!(output.stdout.contains("        10.0.0.1"), "{}", output.stdout);
    assert!(output.stdout.contains("; cached for up to 9m "), "{}", output.stdout);
    Ok(())
}

#[tokio::test]
async fn dns_command_error_names_the_missing_flag() -> Result<()> {
    for command in ["switch", "verify"] {
        assert_exit(&dns(command, &[], &[]).await?, 2, &["--domain is missing (ETCD_SYNC_DOMAIN"]);
        let output = dns(command, &[], &[("ETCD_SYNC_DOMAIN", NAME)]).await?;
        assert_exit(&output, 2, &["--dns-address is missing (ETCD_SYNC_DNS_ADDRESS"]);
    }
    Ok(())
}

#[tokio::test]
async fn key_file_is_validated_before_sending() -> Result<()> {
    let fixture = Fixture::start(OLD).await?;
    let file = fixture.key_file();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644))?;
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--dry-run"]), &[]).await?;
    assert_exit(&output, 0, &["is readable by other users (mode 0644): run chmod 600"]);
    std::fs::write(&file, fixture.key.text().replace("secret", "sekret"))?;
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--yes"]), &[]).await?;
    assert_exit(&output, 2, &["(--dns-tsig-key-file): line 3: expected algorithm, secret or }"]);
    assert!(!output.stderr.contains(&fixture.key.secret), "{}", output.stderr);
    std::fs::remove_file(&file)?;
    let output = dns("switch", &with_extra_flags(fixture.update_flags(), &["--yes"]), &[]).await?;
    assert_exit(&output, 2, &["cannot read", "(--dns-tsig-key-file): No such file"]);
    Ok(())
}

#[tokio::test]
async fn zone_servers_are_discovered_and_large_answers_are_complete() -> Result<()> {
    let all: Vec<String> = (1..=60).map(|n| format!("10.0.1.{n}")).collect();
    let records: String = all.iter().map(|address| format!("global IN A {address}\n")).collect();
    let fixture = Fixture::start(&records).await?;
    let address = format!("--dns-address={}", all.join(","));
    let resolver = format!("--dns-resolver={}", fixture.resolver.address());
    let domain = format!("--domain={NAME}");
    let mut flags = vec![domain, address, resolver, "--dns-verify-timeout=0".to_owned(), "-o=json".to_owned()];
    let reported: Value = serde_json::from_str(&dns("verify", &flags, &[]).await?.stdout)?;
    // The authoritative server is found through NS records. Only its name is checked, because no server on port 53
    // serves this zone.
    let owner = reported["answers"][0]["server"].as_str().unwrap_or_default();
    assert!(owner.starts_with("ns1.example.test") && reported["answers"][0]["kind"] == "authoritative", "{reported}");
    assert_eq!(reported["answers"][1]["mark"], "good", "{reported}");
    flags.push(format!("--dns-authoritative={}", fixture.primary.address()));
    if std::net::UdpSocket::bind("[::1]:0").is_ok() {
        flags.push(format!("--dns-authoritative=[::1]:{}", fixture.primary.port()));
    }
    assert_exit(&dns("verify", &flags, &[]).await?, 0, &[]);
    Ok(())
}

/// A fault injected into a DNS update.
#[derive(Clone)]
enum Fault {
    /// The update arrives, but its response is lost.
    AnswerLost,
    /// The update is dropped.
    Lost,
    /// The update arrives after a competing one with these flags.
    Late(Vec<String>),
}

/// A proxy for the zone's server. It forwards queries (UDP), and injects the fault into updates (TCP).
struct DnsProxy {
    port: u16,
    tasks: [JoinHandle<Result<()>>; 2],
}

impl DnsProxy {
    async fn start(server: u16, fault: Fault) -> Result<DnsProxy> {
        let port = ports::free(1)?[0];
        let questions = UdpSocket::bind(("127.0.0.1", port)).await?;
        let updates = TcpListener::bind(("127.0.0.1", port)).await?;
        let server_task = tokio::spawn(async move {
            let mut buffer = [0; 4096];
            loop {
                let (length, from) = questions.recv_from(&mut buffer).await?;
                let behind = UdpSocket::bind("127.0.0.1:0").await?;
                behind.connect(("127.0.0.1", server)).await?;
                behind.send(&buffer[..length]).await?;
                let length = behind.recv(&mut buffer).await?;
                questions.send_to(&buffer[..length], from).await?;
            }
        });
        let updated = tokio::spawn(async move {
            loop {
                let (mut front, _) = updates.accept().await?;
                // A slow query is repeated over TCP. Its answer still comes over UDP.
                let Some(update) = read_dns_message(&mut front).await.ok().filter(|message| is_update(message)) else {
                    continue;
                };
                if let Fault::Late(flags) = &fault {
                    assert_exit(&dns("switch", flags, &[]).await?, 0, &[]);
                }
                if !matches!(fault, Fault::Lost) {
                    let mut behind = TcpStream::connect(("127.0.0.1", server)).await?;
                    behind.write_all(&update).await?;
                    let answer = read_dns_message(&mut behind).await?;
                    if !matches!(fault, Fault::AnswerLost) {
                        front.write_all(&answer).await?;
                    }
                }
            }
        });
        Ok(DnsProxy { port, tasks: [server_task, updated] })
    }
}

impl Drop for DnsProxy {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Whether a message with its length prefix has the opcode UPDATE.
fn is_update(message: &[u8]) -> bool {
    message[4] >> 3 == 5
}

/// Reads one DNS message, including its length prefix.
async fn read_dns_message(stream: &mut TcpStream) -> Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    let mut bytes = length.to_be_bytes().to_vec();
    bytes.resize(2 + usize::from(length), 0);
    stream.read_exact(&mut bytes[2..]).await?;
    Ok(bytes)
}

#[tokio::test]
async fn dns_update_with_unknown_outcome_is_verified_by_lookup() -> Result<()> {
    let run_through_proxy = async |fixture: &Fixture, fault: Fault| {
        let proxy = DnsProxy::start(fixture.primary.port(), fault).await?;
        let mut flags = with_extra_flags(fixture.update_flags(), &["--yes"]);
        flags.retain(|flag| !flag.starts_with("--dns-server"));
        flags.push(format!("--dns-server=127.0.0.1:{}", proxy.port));
        dns("switch", &flags, &[]).await
    };
    let fixture = Fixture::start(OLD).await?;
    let output = run_through_proxy(&fixture, Fault::Lost).await?;
    assert_exit(&output, 2, &["the update was lost (the connection broke", "does not return the new record"]);
    let output = run_through_proxy(&fixture, Fault::AnswerLost).await?;
    assert_exit(&output, 0, &[]);
    assert!(output.contains_text("and now points at 10.0.0.2, fd00::2."), "{}", output.stdout);
    assert_eq!(fixture.primary.count_lines("adding an RR at"), 2, "sent once: {}", fixture.primary.tail());

    let fixture = Fixture::start(OLD).await?;
    let mut theirs = with_extra_flags(fixture.update_flags(), &["--yes"]);
    theirs.retain(|flag| !flag.starts_with("--dns-address"));
    theirs.push("--dns-address=10.0.0.9".to_owned());
    let output = run_through_proxy(&fixture, Fault::Late(theirs)).await?;
    assert_exit(
        &output,
        2,
        &["another client changed global.example.test at the same time", "it now points at 10.0.0.9"],
    );
    assert_eq!(fixture.addresses(&fixture.primary.address()).await?, ["10.0.0.9"]);
    Ok(())
}
