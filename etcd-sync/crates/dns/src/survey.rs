//! Finds out whether the DNS steps of a switch will work. The preflight of every command uses this.

use etcd_sync_model::findings::Purpose;
use futures_util::future::join_all;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;

use super::servers::Server;
use super::{Dns, QueryError, message};
use crate::plan::{Answer, Family, Obstacle, Records, Survey, families_in_zone, parents};

impl Dns {
    /// Queries the name servers and rehearses the update, with the code of the switch. It changes no record.
    pub async fn survey(&self, purpose: Purpose) -> Survey {
        let (mut survey, obstacle) = tokio::join!(Box::pin(self.query_before_switch(purpose)), self.rehearse_update());
        survey.obstacles.extend(obstacle);
        survey
    }

    async fn rehearse_update(&self) -> Option<Obstacle> {
        let primary = self.primary.as_ref()?;
        Box::pin(primary.rehearse(&self.target)).await.err().map(|error| Obstacle::Update(error.to_string()))
    }

    async fn query_before_switch(&self, purpose: Purpose) -> Survey {
        let servers = match (&self.primary, purpose) {
            // Users are waiting, and other servers may have failed with the primary's site.
            (Some(primary), Purpose::Failover) => {
                let answer = primary.resolve().await.query(&self.target.name, &Family::ALL).await;
                return Survey { answers: vec![answer], obstacles: Vec::new() };
            }
            _ => self.find_servers().await,
        };
        let mut answers = self.query_zone(&servers).await;
        let families = families_in_zone(&answers);
        let from_resolvers = match purpose {
            Purpose::Standalone | Purpose::Drill => self.query_resolvers(&servers, &families).await,
            Purpose::Switchover if !families.is_empty() => self.failing_resolvers(&servers.resolvers, &answers).await,
            Purpose::Switchover | Purpose::Failover => Vec::new(),
        };
        let failures = from_resolvers.iter().filter(|answer| answer.records().is_none()).count();
        let obstacles = Vec::from_iter((failures == servers.resolvers.len()).then_some(Obstacle::NoResolver));
        answers.extend(from_resolvers);
        Survey { answers, obstacles }
    }

    /// Tests the resolvers with a query that leaves neither the old address nor an alias in their caches.
    async fn failing_resolvers(&self, resolvers: &[Server], zone: &[Answer]) -> Vec<Answer> {
        let is_alias = zone.iter().filter_map(Answer::records).any(|records| records.alias.is_some());
        let name = parents(&self.target.name).nth(usize::from(is_alias)).unwrap_or(&self.target.name);
        join_all(resolvers.iter().map(|resolver| test_resolver(resolver, name))).await.into_iter().flatten().collect()
    }
}

/// Returns the resolver's answer, unless that shows that it knows `name`.
async fn test_resolver(resolver: &Server, name: &str) -> Option<Answer> {
    let response = async { resolver.ask(&message::query(&message::fqdn(name)?, RecordType::SOA, true)).await };
    let result = match response.await {
        Ok(response) if response.response_code == ResponseCode::NXDomain => Ok(Records::default()),
        Ok(response) if message::referral(&response).is_some() => Err(QueryError::NotRecursive.to_string()),
        Ok(_) => return None,
        Err(why) => Err(why.to_string()),
    };
    Some(Answer { server: resolver.label.clone(), kind: resolver.kind, result, is_optional: false })
}
