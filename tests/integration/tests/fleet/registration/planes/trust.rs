//! The verification of the parent, and changes of the registration Secret.

use anyhow::Result;
use etcd_sync_harness::certs::{Authority, openssl};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, NAMESPACE, Program, Site};
use serde_json::json;

use super::parent::{CREDENTIALS, Parent, restart_until};

const REGISTERED: &str = "registered with the parent";
const SIGNED: &str = "with the bootstrap token";

/// The hash of a cluster's CA, as openssl computes it.
pub async fn ca_hash(site: &Site) -> Result<String> {
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    std::fs::copy(site.plane.authority_file(), folder.join("ca.crt"))?;
    openssl(folder, "x509 -in ca.crt -pubkey -noout -out key.pem").await?;
    openssl(folder, "pkey -pubin -in key.pem -outform der -out key.der").await?;
    openssl(folder, "dgst -sha256 -r -out hash key.der").await?;
    Ok(format!("sha256:{}", &std::fs::read_to_string(folder.join("hash"))?[..64]))
}

pub async fn only_pinned_authorities_are_accepted(parent: &Parent, agent: &mut Program) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let other = temporary.path().join("other.crt");
    let hash = ca_hash(&parent.site).await?;
    assert!(agent.process.wait_line(SIGNED, WAIT_TIMEOUT).await?.contains(&hash), "{}", agent.tail());

    // The token's signature does not replace a stored CA.
    agent.stop().await?;
    Authority::create(&other)?;
    parent.api().patch(CREDENTIALS, &json!({"stringData": {"ca.crt": std::fs::read_to_string(&other)?}})).await?;
    let wrong_hash = format!("sha256:{}", "0".repeat(64));
    for args in [&[][..], &["--cluster-reg-ca-file", &other.to_string_lossy()], &["--cluster-reg-ca-hash", &wrong_hash]]
    {
        restart_until(agent, args, "TLS error").await?;
        assert_eq!(count(agent, REGISTERED), 0, "{}", agent.tail());
    }
    let has_event = || async {
        let events = parent.api().need("/api/v1/namespaces/clusternet-system/events").await?.to_string();
        Ok((!events.contains("TLS error")).then_some(events))
    };
    agent.await_until("an Event in the child names the failure", has_event).await?;
    let secret = "/api/v1/namespaces/clusternet-system/secrets/clusternet-agent-cluster-registration";
    parent.api().patch(secret, &json!({"stringData": {"caHash": format!("{wrong_hash}, {hash}\n")}})).await?;
    restart_until(agent, &[], REGISTERED).await?;
    assert_eq!(count(agent, SIGNED), 0, "{}", agent.tail());
    Ok(())
}

/// The token is valid, so an agent that sent it would register.
pub async fn a_token_that_has_not_signed_is_not_sent(parent: &Parent, agent: &mut Program) -> Result<()> {
    let site = &parent.site;
    let token = "/api/v1/namespaces/kube-system/secrets/bootstrap-token-07401b";
    let signing = |value: &str| json!({"stringData": {"usage-bootstrap-signing": value}});
    parent.secret(CREDENTIALS, "ca.crt").await?;
    site.api().patch(token, &signing("false")).await?;
    let is_unsigned = || async {
        let data = site.api().need("/api/v1/namespaces/kube-public/configmaps/cluster-info").await?["data"].take();
        Ok(data["jws-kubeconfig-07401b"].as_str().map(str::to_owned))
    };
    agent.await_until("the signature is removed", is_unsigned).await?;
    site.install_agent(NAMESPACE, &site.url(), BOOTSTRAP_TOKEN).await?;
    // A stored CA needs no signature. Agents of 0.7.0 have stored theirs.
    restart_until(agent, &[], REGISTERED).await?;

    agent.stop().await?;
    site.api().delete(CREDENTIALS).await?;
    restart_until(agent, &[], "no token was sent").await?;
    assert_eq!(count(agent, REGISTERED), 0, "{}", agent.tail());
    site.api().patch(token, &signing("true")).await?;
    agent.process.wait_line(REGISTERED, WAIT_TIMEOUT).await?;
    parent.secret(CREDENTIALS, "token").await.map(drop)
}

pub async fn a_new_url_needs_the_registration_token(parent: &Parent, agent: &mut Program) -> Result<()> {
    let (site, invalid) = (&parent.site, "abcdef.0123456789abcdef");
    site.install_agent(NAMESPACE, &site.url(), invalid).await?;
    restart_until(agent, &[], REGISTERED).await?;

    let new_url = site.url().replace("127.0.0.1", "localhost");
    let changes = [
        (&new_url.replace("https", "http"), invalid, "expected an HTTPS URL"),
        (&new_url, invalid, "check the registration token"),
        (&new_url, BOOTSTRAP_TOKEN, REGISTERED),
    ];
    for (url, token, line) in changes {
        let mark = agent.process.mark();
        site.install_agent(NAMESPACE, url, token).await?;
        agent.process.wait_line_from(mark, line, WAIT_TIMEOUT).await?;
    }
    assert_eq!(parent.secret(CREDENTIALS, "apiserver-advertise-url").await?, new_url);
    assert_eq!(count(agent, "check the registration token"), 1, "{}", agent.tail());

    let logs = [agent.lines(), parent.hub.lines()].concat().concat();
    let tokens = [invalid, BOOTSTRAP_TOKEN, &parent.secret(CREDENTIALS, "token").await?];
    assert!(!tokens.iter().any(|token| logs.contains(token)), "a log contains a token");
    Ok(())
}

fn count(agent: &Program, text: &str) -> usize {
    agent.process.lines().iter().filter(|line| line.contains(text)).count()
}
