//! What each member of a cluster holds, as a hash: `HashKV`, which `etcdctl endpoint hashkv --cluster` uses as well.

use std::sync::Arc;
use std::time::Duration;

use common_etcd_core::kv::Revision;
use common_etcd_core::members::{Agreement, HashResult, MemberHash, compactions_differ, compare_members};
use futures_util::future::join_all;

use crate::cluster::{Etcd, Inner};
use crate::connection::Method;
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
use crate::proto::{HashKvRequest, HashKvResponse, ListedMember, RangeResponse};
use crate::read::RANGE;

const HASH_KV: Method =
    Method { needs_leader: false, ..Method::new("/etcdserverpb.Maintenance/HashKV", "the hash of its keys") };

/// A member reads all of its keys for it, old revisions too.
const HASH_TIMEOUT: Duration = Duration::from_secs(60);

/// For a linearizable read of one key.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A compaction between two members' hashes makes them incomparable. API servers compact every five minutes: the next round sees none.
const ROUNDS: usize = 4;

/// Between two rounds: a compaction reaches all members meanwhile.
const PAUSE: Duration = Duration::from_millis(500);

/// A member that answers, and the one way to it that is used.
struct Reached {
    id: u64,
    revision: Revision,
    way: Arc<Member>,
}

impl Etcd {
    /// Whether the voting members of this cluster hold the same keys, old revisions included.
    ///
    /// Each member is asked over an endpoint that was given or, if one of these is itself in the member list, over those of the list. An
    /// answer counts for the member that it names, so that a load balancer in between confuses nothing: members that it hides are not
    /// asked. With authentication the user needs the role root. A member reads its whole database for the answer and delays its writes
    /// meanwhile, so one is asked after the other. That they differ is said only when two rounds show it.
    ///
    /// # Errors
    /// Why no member answered at all.
    pub async fn members_agree(&self) -> Result<Agreement, Error> {
        let mut disagreed = false;
        let mut agreement = Agreement::NotAsked("no member was asked".to_owned());
        for round in 0..ROUNDS {
            if round > 0 {
                tokio::time::sleep(PAUSE).await;
            }
            let members = self.inner.member_data().await?;
            agreement = compare_members(&members);
            let twice = disagreed && matches!(agreement, Agreement::Disagree { .. });
            disagreed = matches!(agreement, Agreement::Disagree { .. });
            if twice || !(disagreed || compactions_differ(&members)) {
                return Ok(agreement);
            }
        }
        Ok(match agreement {
            Agreement::Disagree { .. } => Agreement::NotAsked("the hashes differ in some rounds only".to_owned()),
            other => other,
        })
    }
}

impl Inner {
    /// One round: every voting member of the list, with what it told.
    async fn member_data(&self) -> Result<Vec<MemberHash>, Error> {
        let (listed, ways) = self.ways_to_members().await?;
        if let [only] = &listed[..] {
            let hash = HashResult::NotAsked("it is the only member".to_owned());
            return Ok(vec![MemberHash { endpoint: name(only, None), hash }]);
        }
        let asked = join_all(ways.iter().map(async |way| (way, self.shown_revision(way).await))).await;
        let (mut reached, mut failed): (Vec<Reached>, Vec<(&str, Error)>) = (Vec::new(), Vec::new());
        for (way, answer) in asked {
            match answer {
                Ok((id, revision)) if reached.iter().all(|known| known.id != id) => {
                    reached.push(Reached { id, revision, way: Arc::clone(way) });
                }
                Ok(_) => {}
                Err(error) => failed.push((way.url(), error)),
            }
        }
        let revision = reached.iter().map(|member| member.revision).max().unwrap_or(0);
        let mut members = Vec::with_capacity(listed.len());
        for member in &listed {
            let found = reached.iter().find(|reached| reached.id == member.id);
            let hash = match found {
                Some(reached) => self.hash(reached, revision).await,
                None => HashResult::NotAsked(why_not_reached(member, &listed, &failed)),
            };
            members.push(MemberHash { endpoint: name(member, found), hash });
        }
        Ok(members)
    }

    /// The voting members of the list, and every way to one of them that may be used from here.
    async fn ways_to_members(&self) -> Result<(Vec<ListedMember>, Vec<Arc<Member>>), Error> {
        let (member, connection, answer) = self.member_list().await?;
        let dials = self.usable(&member, &connection, &answer);
        let listed = answer.members.into_iter().filter(|member| !member.is_learner).collect();
        let given = self.pool.given();
        let mut ways = given.to_vec();
        let others = dials.into_iter().filter(|dial| given.iter().all(|way| way.url() != dial.address.url));
        ways.extend(others.map(|dial| Member::new(dial, true)));
        Ok((listed, ways))
    }

    /// Which member a way leads to, and its revision behind a linearizable read: it has then applied everything committed before.
    async fn shown_revision(&self, way: &Arc<Member>) -> Result<(u64, Revision), Error> {
        let ask = async {
            let connection = self.verified_connection(way, RANGE.call).await?;
            let request = self.probe();
            let answer: RangeResponse = self.send(way, &connection, RANGE, request, READ_TIMEOUT).await?;
            let header = answer.header.unwrap_or_default();
            Ok((header.member_id, header.revision))
        };
        let limit = READ_TIMEOUT.min(self.request_timeout);
        let answer: Result<_, Fault> = match tokio::time::timeout(limit, ask).await {
            Ok(answer) => answer,
            Err(_) => Err(Fault::timeout(self.at(way, RANGE.call), limit)),
        };
        answer.map_err(|fault| fault.error)
    }

    async fn hash(&self, member: &Reached, revision: Revision) -> HashResult {
        let spread =
            || HashResult::NotAsked("its endpoint leads to another member each time (a load balancer)".to_owned());
        match self.shown_revision(&member.way).await {
            Ok((id, _)) if id != member.id => return spread(),
            // It has applied all that the other one had, and counts fewer revisions.
            Ok((_, own)) if own < revision => return HashResult::Behind { revision: own },
            Ok(_) => {}
            Err(error) => return HashResult::NotAsked(error.to_string()),
        }
        let connection = member.way.connection().await;
        let request = HashKvRequest { revision };
        let answer: Result<HashKvResponse, Fault> =
            self.send(&member.way, &connection, HASH_KV, request, HASH_TIMEOUT).await;
        match answer {
            Ok(answer) if answer.header.unwrap_or_default().member_id != member.id => spread(),
            Ok(answer) => HashResult::Hash { hash: answer.hash, compacted: answer.compact_revision },
            Err(Fault { error: Error::PermissionDenied { .. }, .. }) => {
                HashResult::NotAsked("only a user with the role root may read etcd's hash".to_owned())
            }
            Err(fault) => HashResult::NotAsked(fault.error.to_string()),
        }
    }
}

/// A member for people: the way to it, or what it calls itself.
fn name(member: &ListedMember, reached: Option<&Reached>) -> String {
    let listed = || member.client_urls.first().cloned();
    let used = reached.map(|reached| reached.way.url().to_owned());
    used.or_else(listed).unwrap_or_else(|| format!("{:x}", member.id))
}

/// An endpoint that failed, and that no member of the list calls its own, may be the way to this one.
fn why_not_reached(member: &ListedMember, listed: &[ListedMember], failed: &[(&str, Error)]) -> String {
    let leads_to =
        |member: &ListedMember, url: &str| member.client_urls.iter().any(|own| own.trim_end_matches('/') == url);
    let own = failed.iter().find(|(url, _)| leads_to(member, url));
    let unknown = || failed.iter().find(|(url, _)| !listed.iter().any(|member| leads_to(member, url)));
    match own.or_else(unknown) {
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
    fn a_member_that_is_down_is_called_so() {
        let member = |url: &str| ListedMember { client_urls: vec![url.to_owned()], ..Default::default() };
        let listed = [member("http://a:2379/"), member("http://b:2379")];
        let why = |failed: &[(&str, Error)]| why_not_reached(&listed[0], &listed, failed);
        assert_eq!(why(&[("http://a:2379", broken())]), broken().to_string());
        assert_eq!(why(&[("http://10.0.0.1:2379", broken())]), broken().to_string(), "given by another name");
        assert!(why(&[("http://b:2379", broken())]).contains("load balancer"), "that is the other one");
        assert!(why(&[]).contains("load balancer"));
    }
}
