//! The values that describe the other cluster: `sites`, and the forms of its token.

use anyhow::{Result, ensure};
use base64::prelude::*;

use crate::helm::Helm;
use crate::{NAMESPACE, object};

const SITES: &str = r#"--set-json=sites={"a": {"vip": "192.0.2.1"},
    "b": {"vip": "b.example.com", "etcdEndpoints": ["https://192.0.2.21:2379"], "dnsAddress": ["192.0.2.2"]}}"#;
const DOMAIN: &str = "--set=console.flags.domain=global.example.com";
const VIP: &str = "--set=active_cluster_vip=192.0.2.1";
const SECRET: &str = "etcd-sync-active-cluster-token";

#[test]
fn sites_render_like_the_separate_values_of_each_cluster() -> Result<()> {
    let helm = Helm::new()?;
    let on_a = "--set=active_cluster_vip=b.example.com,active_cluster_etcd_endpoints=https://192.0.2.21:2379,\
                console.flags.dns-address={192.0.2.1},console.flags.dns-from={192.0.2.2},\
                config.standby-name=a,config.primary-name=b";
    let on_b = "--set=active_cluster_vip=192.0.2.1,standby_cluster_etcd_endpoints=https://192.0.2.21:2379,\
                console.flags.dns-address={192.0.2.2},console.flags.dns-from={192.0.2.1},\
                config.standby-name=b,config.primary-name=a";
    for (site, separate) in [("--set=site=a", on_a), ("--set=site=b", on_b)] {
        assert_eq!(helm.render(NAMESPACE, &[DOMAIN, SITES, site])?, helm.render(NAMESPACE, &[DOMAIN, separate])?);
    }
    let catalog = helm.for_chart("charts/etcd-sync-catalog");
    let text = catalog.render_text(NAMESPACE, &[SITES, "--set=site=b,primaryName=a,standbyName=b"])?;
    ensure!(text.contains("https://192.0.2.1:2379") && text.contains("https://192.0.2.21:2379"), "{text}");
    Ok(())
}

#[test]
fn ambiguous_sites_are_refused() -> Result<()> {
    let helm = Helm::new()?;
    for (values, expected) in [
        ("site=", "a or b"),
        ("site=c", "a or b"),
        ("site=a,sites.c.vip=192.0.2.3", "exactly two sites"),
        ("site=a,sites.b.vip=192.0.2.1", "the same vip"),
        ("site=a,sites.a.vip=a.example.com", "set dnsAddress"),
        ("site=a,active_cluster_vip=192.0.2.3", "active_cluster_vip: remove this value"),
        ("site=a,console.flags.dns-address=192.0.2.3", "dns-address differs between the clusters"),
    ] {
        let error = helm.render_error(&[DOMAIN, SITES, &format!("--set={values}")])?;
        ensure!(error.contains(expected), "{values}: {error}");
    }
    Ok(())
}

#[test]
fn token_is_decoded_only_if_the_result_is_a_jwt() -> Result<()> {
    let helm = Helm::new()?;
    let jwt = "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0.c2ln-_";
    let other = BASE64_STANDARD.encode("not.a.jwt");
    for (given, expected) in [
        (jwt.to_owned(), jwt),
        (BASE64_STANDARD.encode(jwt), jwt),
        (BASE64_STANDARD.encode(format!("{jwt}\n")), jwt),
        (other.clone(), other.as_str()),
    ] {
        let objects = helm.render(NAMESPACE, &[VIP, &format!("--set=active_cluster_token={given}")])?;
        assert_eq!(object(&objects, "Secret", "etcd-sync-new-token")?["stringData"]["token"], expected);
    }
    Ok(())
}

#[test]
fn staged_token_is_deleted_by_an_uninstallation() -> Result<()> {
    let objects = Helm::new()?.render(NAMESPACE, &[VIP, "--set=active_cluster_token=abc"])?;
    let annotations = &object(&objects, "Secret", "etcd-sync-new-token")?["metadata"]["annotations"];
    assert_eq!(annotations["helm.sh/hook"], "pre-install,pre-upgrade,pre-delete");
    assert_eq!(annotations["helm.sh/hook-delete-policy"], "before-hook-creation,hook-succeeded");
    Ok(())
}

#[test]
fn token_is_ignored_beside_a_referenced_secret() -> Result<()> {
    let helm = Helm::new()?;
    for secret in [SECRET, "own"] {
        let reference = format!("--set=active_cluster_token_secret_ref={secret}");
        let with_both = helm.render(NAMESPACE, &[VIP, &reference, "--set=active_cluster_token=old"])?;
        assert_eq!(with_both, helm.render(NAMESPACE, &[VIP, &reference])?);
    }
    Ok(())
}
