//! Compares the members' data with `HashKV`, like `etcdctl endpoint hashkv --cluster`.

use std::sync::Arc;
use std::time::Duration;

use common_etcd_core::kv::Revision;
use common_etcd_core::members::{Agreement, HashResult, MemberHash, compactions_differ, compare_members};
use etcd_client::Member as ListedMember;
use futures_util::future::join_all;

use crate::cluster::{Etcd, Inner};
use crate::connection::Method;
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
use crate::read::RANGE;
use crate::rpc::{self, EtcdResponse};

const HASH_KV: Method = Method { needs_leader: false, ..Method::new("the hash of its keys") };

/// Timeout for `HashKV`, which reads all keys and their old revisions.
const HASH_TIMEOUT: Duration = Duration::from_secs(60);

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum comparison attempts. A concurrent compaction makes hashes incomparable, but occurs only every five minutes.
const ROUNDS: usize = 4;

/// Delay between rounds, which lets a compaction reach all members.
const PAUSE: Duration = Duration::from_millis(500);

/// A responding member, and the endpoint used for it.
struct ReachedMember {
    id: u64,
    revision: Revision,
    target: Arc<Member>,
}

impl Etcd {
    /// Checks whether all voting members have the same data, including old revisions.
    ///
    /// Uses the configured endpoints, and also the advertised ones if a configured endpoint is in the member list.
    /// Responses are attributed by member ID, so members that a load balancer hides are skipped. With authentication,
    /// the root role is needed. Hashing reads the whole database and delays writes, so members are queried in turn. A
    /// mismatch is reported only if two consecutive rounds show it.
    ///
    /// # Errors
    /// No member responded.
    pub async fn members_agree(&self) -> Result<Agreement, Error> {
        let mut disagreed = false;
        let mut agreement = Agreement::NotCompared("no member was asked".to_owned());
        for round in 0..ROUNDS {
            if round > 0 {
                tokio::time::sleep(PAUSE).await;
            }
            let members = self.inner.member_hashes().await?;
            agreement = compare_members(&members);
            let twice = disagreed && matches!(agreement, Agreement::Disagree { .. });
            disagreed = matches!(agreement, Agreement::Disagree { .. });
            if twice || !(disagreed || compactions_differ(&members)) {
                return Ok(agreement);
            }
        }
        Ok(match agreement {
            Agreement::Disagree { .. } => Agreement::NotCompared("the hashes differ in some rounds only".to_owned()),
            other => other,
        })
    }
}

impl Inner {
    /// Collects one hash result for each voting member.
    async fn member_hashes(&self) -> Result<Vec<MemberHash>, Error> {
        let (listed, targets) = self.member_endpoints().await?;
        if let [only] = &listed[..] {
            let hash = HashResult::Unavailable("it is the only member".to_owned());
            return Ok(vec![MemberHash { endpoint: name(only, None), hash }]);
        }
        let responses =
            join_all(targets.iter().map(async |target| (target, self.read_member_revision(target).await))).await;
        let mut reached: Vec<ReachedMember> = Vec::new();
        let mut failed: Vec<(&str, Error)> = Vec::new();
        for (target, response) in responses {
            match response {
                Ok((id, revision)) if reached.iter().all(|known| known.id != id) => {
                    reached.push(ReachedMember { id, revision, target: Arc::clone(target) });
                }
                Ok(_) => {}
                Err(error) => failed.push((target.url(), error)),
            }
        }
        let revision = reached.iter().map(|member| member.revision).max().unwrap_or(0);
        let all_urls: Vec<String> = listed.iter().flat_map(ListedMember::client_urls).cloned().collect();
        let mut members = Vec::with_capacity(listed.len());
        for member in &listed {
            let found = reached.iter().find(|reached| reached.id == member.id());
            let hash = match found {
                Some(reached) => self.hash(reached, revision).await,
                None => HashResult::Unavailable(unreachable_reason(member.client_urls(), &all_urls, &failed)),
            };
            members.push(MemberHash { endpoint: name(member, found), hash });
        }
        Ok(members)
    }

    /// Returns the voting members, and all usable endpoints.
    async fn member_endpoints(&self) -> Result<(Vec<ListedMember>, Vec<Arc<Member>>), Error> {
        let (member, connection, response) = self.member_list().await?;
        let dials = self.usable_endpoints(&member, &connection, &response);
        let listed = response.members().iter().filter(|member| !member.is_learner()).cloned().collect();
        let configured_members = self.pool.given();
        let mut targets = configured_members.to_vec();
        let others =
            dials.into_iter().filter(|dial| configured_members.iter().all(|target| target.url() != dial.address.url));
        targets.extend(others.map(|dial| Member::new(dial, true)));
        Ok((listed, targets))
    }

    /// Returns the endpoint's member ID and revision. The read is linearizable, so the member has applied all earlier
    /// commits.
    async fn read_member_revision(&self, target: &Arc<Member>) -> Result<(u64, Revision), Error> {
        let ask = async {
            let connection = self.verified_connection(target, RANGE.call).await?;
            let request = self.probe();
            let response = self.send(target, &connection, RANGE, request, READ_TIMEOUT).await?;
            let header = response.header.unwrap_or_default();
            Ok((header.member_id, header.revision))
        };
        let limit = READ_TIMEOUT.min(self.request_timeout);
        let response: Result<_, Fault> = match tokio::time::timeout(limit, ask).await {
            Ok(response) => response,
            Err(_) => Err(Fault::timeout(self.call_context(target, RANGE.call), limit)),
        };
        response.map_err(|fault| fault.error)
    }

    async fn hash(&self, member: &ReachedMember, revision: Revision) -> HashResult {
        let load_balanced =
            || HashResult::Unavailable("its endpoint leads to another member each time (a load balancer)".to_owned());
        match self.read_member_revision(&member.target).await {
            Ok((id, _)) if id != member.id => return load_balanced(),
            // The member has applied the same entries as another, but has a lower revision.
            Ok((_, own)) if own < revision => return HashResult::Behind { revision: own },
            Ok(_) => {}
            Err(error) => return HashResult::Unavailable(error.to_string()),
        }
        let connection = member.target.connection().await;
        let request = rpc::call(move |mut client| async move { client.hash_kv(revision).await });
        let response = self.send(&member.target, &connection, HASH_KV, request, HASH_TIMEOUT).await;
        match response {
            Ok(response) if response.response_header().unwrap_or_default().member_id != member.id => load_balanced(),
            Ok(response) => HashResult::Hash { hash: response.hash(), compacted: response.compact_version() },
            Err(Fault { error: Error::PermissionDenied { .. }, .. }) => {
                HashResult::Unavailable("only a user with the role root may read etcd's hash".to_owned())
            }
            Err(fault) => HashResult::Unavailable(fault.error.to_string()),
        }
    }
}

/// A member's display name: the endpoint used, else its advertised URL, else its ID.
fn name(member: &ListedMember, reached: Option<&ReachedMember>) -> String {
    let listed = || member.client_urls().first().cloned();
    let used = reached.map(|reached| reached.target.url().to_owned());
    used.or_else(listed).unwrap_or_else(|| format!("{:x}", member.id()))
}

/// Explains why a member was not reached. If none of its own URLs failed, uses the error of an endpoint that no member
/// advertises, because that endpoint may belong to this member.
fn unreachable_reason(member_urls: &[String], all_urls: &[String], failed: &[(&str, Error)]) -> String {
    let contains = |urls: &[String], url: &str| urls.iter().any(|listed| listed.trim_end_matches('/') == url);
    let member_failure = failed.iter().find(|(url, _)| contains(member_urls, url));
    let unknown = || failed.iter().find(|(url, _)| !contains(all_urls, url));
    match member_failure.or_else(unknown) {
        Some((_, error)) => error.to_string(),
        None => "no endpoint leads to one fixed member (is it a load balancer or a virtual IP?): to compare the \
             members, list the URL that each one advertises"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::tests::broken;

    #[test]
    fn unreachable_member_is_reported_with_its_connection_error() {
        let urls = ["http://a:2379/", "http://b:2379"].map(str::to_owned);
        let reason = |failed: &[(&str, Error)]| unreachable_reason(&urls[..1], &urls, failed);
        assert_eq!(reason(&[("http://a:2379", broken())]), broken().to_string());
        assert_eq!(reason(&[("http://10.0.0.1:2379", broken())]), broken().to_string(), "given by another name");
        assert!(reason(&[("http://b:2379", broken())]).contains("load balancer"), "that is the other one");
        assert!(reason(&[]).contains("load balancer"));
    }
}
