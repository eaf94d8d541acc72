//! A drill predicts the switch. Each case runs the drill and a real switchover, and then resolves the domain as a client.
//!
//! - The drill passes, perhaps with a warning, exactly if the switch succeeds.
//! - The zone has the same records before and after the drill, or the drill names what it left.
//! - The printed `nsupdate` script has the same effect as the command, or fails.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::Output;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::soak;
use serde_json::Value;

use super::authoritative::Vendor;
use super::dns;
use super::program::{dig, shell};
use super::resolver::{Cache, RESOLVER};
use super::setup::{BROKEN_RESOLVER, Case, DOMAIN, FILTERED, Layout, Method, OLD_ADDRESS, Setup};

/// The result that a case must have, with a text that the drill must print.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Ready,
    Warning(&'static str),
    /// The switchover refuses before any change.
    Refused(&'static str),
    /// Only a real change shows the fault, so the switchover starts, and stops at its verification.
    Unverified(&'static str),
}

fn expected(case: Case) -> Expected {
    match (case.layout, case.method) {
        (Layout::NewFamily, _) => Expected::Warning("has no AAAA record"),
        (Layout::CachedNegativeAnswer, _) => Expected::Warning("does not affect the domain"),
        (Layout::UnreachableSecondary, Method::Command) => Expected::Warning("ns2.example.test"),
        (Layout::Alias | Layout::WildcardAlias, Method::Command) => Expected::Warning("is an alias"),
        (Layout::SilentResolver, _) => Expected::Warning(FILTERED),
        (Layout::FailingResolver, _) => Expected::Warning(BROKEN_RESOLVER),
        (Layout::IgnoredRemoval, _) => Expected::Warning("drill.example.test is still on"),
        (Layout::Alias, Method::Update) => Expected::Refused("--domain lb.example.test"),
        (Layout::DelegationIgnored, _) => Expected::Refused("refers to the zone global.example.test"),
        (Layout::RestrictedKey, _) => Expected::Refused("a switch cannot update global.example.test"),
        (Layout::NoResolver, _) => Expected::Refused("no resolver answers"),
        (Layout::PublicResolver, _) => Expected::Refused("has no address, according to the resolver"),
        (Layout::StuckSecondary, _) => Expected::Unverified("ns2.example.test"),
        (Layout::OtherView, Method::Update) => Expected::Unverified("one view of the zone"),
        (Layout::Views | Layout::OtherView, Method::Command) => Expected::Unverified("ns1.example.test"),
        _ => Expected::Ready,
    }
}

/// Runs a layout with BIND and the given methods, or in the long form with every vendor, method and resolver.
async fn check_layout(layout: Layout, short_methods: &[Method]) -> Result<()> {
    let mut cases: Vec<Case> = short_methods.iter().map(|method| Case::with_bind(layout, *method)).collect();
    if soak::is_enabled() {
        cases.clear();
        for cache in [Cache::Bind, Cache::Unbound, Cache::Dnsmasq] {
            for vendor in [Vendor::Bind, Vendor::Knot, Vendor::PowerDns] {
                cases.extend([Method::Update, Method::Command].map(|method| Case { layout, vendor, method, cache }));
            }
        }
    }
    for case in cases.into_iter().filter(|case| case.is_possible()) {
        let setup = Setup::start(case).await?;
        let checked = Box::pin(check_drill_and_switch(&setup)).await;
        let (script, switched) = checked.with_context(|| format!("{}{case:?}", setup.logs()))?;
        setup.stop().await;
        check_script(case, &script, &switched).await.with_context(|| format!("{case:?}"))?;
        println!("Passed: {case:?}");
    }
    Ok(())
}

/// Returns the printed script, and the records after the command has tried its change.
async fn check_drill_and_switch(setup: &Setup) -> Result<(String, BTreeSet<String>)> {
    let expected = expected(setup.case);
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/shop/settings", "first").await?;
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    let before = setup.records().await?;

    let drill = run(&link, setup, "drill", &[&format!("--drill-name={}", setup.case.drill_name())]).await?;
    let findings = dns_findings(&drill)?;
    let after_drill = setup.records().await?;
    for record in before.symmetric_difference(&after_drill) {
        let name = record.split(". ").next().unwrap_or_default();
        ensure!(findings.contains(&format!("{name} is still on")), "the drill has changed {record}: {findings}");
    }

    let script = printed_script(setup).await?;
    let journal = format!("--journal-folder={}", setup.folder.path().display());
    let switchover = run(&link, setup, "switchover", &["--yes", "--stop-writers-command=true", &journal]).await?;
    let is_ready = drill.code == Some(0);
    ensure!(is_ready == switchover.is_complete(), "the drill ({:?}: {findings}) is wrong: {switchover:?}", drill.code);
    match expected {
        Expected::Ready => ensure!(is_ready && findings.is_empty(), "{findings}\n{drill:?}"),
        Expected::Warning(text) => ensure!(is_ready && findings.contains(text), "{findings}"),
        Expected::Refused(text) | Expected::Unverified(text) => {
            ensure!(!is_ready && findings.contains(text), "{findings}");
        }
    }
    if is_ready {
        let mut resolved = dig(RESOLVER, &format!("+short {DOMAIN} A {DOMAIN} AAAA")).await?;
        resolved.retain(|address| address != "64:ff9b::a01:a");
        ensure!(resolved == setup.case.new_addresses(), "a client gets {resolved:?}");
    }
    if let Expected::Refused(_) = expected {
        let is_demoted = link.primary.get(&link.keys.role).await?.is_some();
        let has_begun = link.standby.get(&link.keys.open_run).await?.is_some();
        ensure!(!is_demoted && !has_begun && setup.records().await? == before, "{switchover:?}");
        dns("switch", &setup.flags(&["--yes", "--dns-verify-timeout=0"]), &[]).await?;
    }
    let switched = setup.records().await?;
    let mut changed = after_drill.symmetric_difference(&switched);
    ensure!(changed.all(|record| record.starts_with(DOMAIN)), "the switch has changed another name: {switched:?}");
    Ok((script, &switched - &(&after_drill - &before)))
}

async fn run(link: &Link, setup: &Setup, command: &str, more: &[&str]) -> Result<Output> {
    // These wait until the timeout.
    let waits = matches!(expected(setup.case), Expected::Unverified(_))
        || command == "drill"
            && matches!(setup.case.layout, Layout::IgnoredRemoval | Layout::NoResolver | Layout::PublicResolver);
    let timeout = if waits { "--dns-verify-timeout=2s" } else { "--dns-verify-timeout=60s" };
    let flags = setup.flags(&[more, &["--output=json", timeout, &format!("--dns-from={OLD_ADDRESS}")]].concat());
    link.run(command, &flags.iter().map(String::as_str).collect::<Vec<_>>()).await
}

/// The texts of the drill's warnings and failures that concern DNS.
fn dns_findings(drill: &Output) -> Result<String> {
    let report: Value = serde_json::from_str(&drill.stdout).with_context(|| format!("{drill:?}"))?;
    let is_about_dns = |named: &Value| named["name"].as_str().is_some_and(|name| name.starts_with("dns"));
    let mut findings = String::new();
    for part in report["drill"]["parts"].as_array().context("the report has no parts")? {
        for trial in part["trials"].as_array().context("a part has no trials")? {
            if trial["level"] != "pass" && (is_about_dns(part) || is_about_dns(trial)) {
                findings += &format!("{} {}: {}\n", trial["level"], part["name"], trial["what"]);
            }
        }
    }
    Ok(findings)
}

async fn printed_script(setup: &Setup) -> Result<String> {
    let output = dns("switch", &setup.flags(&["--dry-run"]), &[]).await?;
    let (_, script) = output.stdout.split_once("accepts dynamic updates:\n").with_context(|| format!("{output:?}"))?;
    Ok(script.replace(&setup.key_file(), "KEYFILE"))
}

/// Runs the script on new servers with the original zone.
async fn check_script(case: Case, script: &str, switched: &BTreeSet<String>) -> Result<()> {
    let setup = Setup::start_zones(case).await?;
    let before = setup.records().await?;
    // The host's resolver does not know the zone, so nsupdate cannot find the server by itself.
    let (server, zone) = case.update_target();
    let server = format!("-v <<'END'\nserver {server}\nzone {zone}\n");
    let result = shell(&script.replace("KEYFILE", &setup.key_file()).replace("<<'END'\n", &server)).await;
    let after = setup.records().await?;
    match result {
        Ok(_) => ensure!(after == *switched && after != before, "{script} gives {after:?}, not {switched:?}"),
        Err(error) => {
            let may_fail = *switched == before || case.layout == Layout::Alias;
            ensure!(may_fail && after == before, "{error:#}");
        }
    }
    setup.stop().await;
    Ok(())
}

/// Defines one test for each layout, with the methods of its short form.
macro_rules! layouts {
    ($($(#[$attribute:meta])* $name:ident: $layout:ident, [$($method:ident),*];)*) => {$(
        #[tokio::test]
        $(#[$attribute])*
        async fn $name() -> Result<()> {
            check_layout(Layout::$layout, &[$(Method::$method),*]).await
        }
    )*};
}

layouts! {
    plain: Plain, [Update, Command];
    new_family: NewFamily, [Update];
    #[ignore = "runs in make soak"]
    cached_negative_answer: CachedNegativeAnswer, [Command];
    lagging_secondary: LaggingSecondary, [Update];
    stuck_secondary: StuckSecondary, [Update];
    unreachable_secondary: UnreachableSecondary, [Command];
    #[ignore = "runs in make soak"]
    hidden_primary: HiddenPrimary, [Command];
    #[ignore = "runs in make soak"]
    forwarded_updates: ForwardedUpdates, [Update];
    views: Views, [Update];
    other_view: OtherView, [Update];
    signed: Signed, [Update];
    only_wildcard: OnlyWildcard, [Update];
    wildcard_alias: WildcardAlias, [Update];
    wildcard_at_standby: WildcardAtStandby, [Command];
    alias: Alias, [Update];
    delegation: Delegation, [Command];
    delegation_ignored: DelegationIgnored, [Update];
    restricted_key: RestrictedKey, [Update];
    #[ignore = "runs in make soak"]
    silent_resolver: SilentResolver, [Command];
    failing_resolver: FailingResolver, [Command];
    public_resolver: PublicResolver, [Update];
    no_resolver: NoResolver, [Update];
    dns64: Dns64, [Update];
    #[ignore = "runs in make soak"]
    only_tcp: OnlyTcp, [Update];
    ignored_removal: IgnoredRemoval, [Command];
}
