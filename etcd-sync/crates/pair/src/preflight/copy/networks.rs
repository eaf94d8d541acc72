//! Reports whether the Service networks of the clusters differ.

use common_etcd::{Error, Etcd};
use etcd_sync_model::compare::conflicts::cluster_ips;
use etcd_sync_model::findings::{Check, Finding};

use super::context::CopyContext;
use crate::preflight::options::Clients;

pub async fn gather(context: &CopyContext<'_>) -> [Vec<String>; 2] {
    context.read(Check::Networks, Box::pin(api_services(context.clients))).await
}

/// Reports differing networks without a warning, because kube-proxy routes to each Service by its own address.
pub fn decide([primary, standby]: &[Vec<String>; 2]) -> Vec<Finding> {
    if primary.is_empty() || standby.is_empty() || primary == standby {
        return Vec::new();
    }
    let [primary, standby] = [primary, standby].map(|addresses| addresses.join(" and "));
    let evidence = format!(
        "the Service networks differ: the primary's starts at {primary}, the standby's at {standby}. Copied Services \
         keep their addresses, so a network plugin that routes by --service-cluster-ip-range must know both networks"
    );
    vec![Finding::pass(Check::Networks, evidence)]
}

/// Reads the cluster IPs of each `kubernetes` Service, which are the first addresses of the Service networks.
async fn api_services(clients: Clients<'_>) -> Result<[Vec<String>; 2], Error> {
    let read_from = async |etcd: &Etcd| {
        for prefix in clients.scope.kubernetes_prefixes() {
            let found = etcd.get(format!("{prefix}services/specs/default/kubernetes").as_bytes()).await?.0;
            let plaintext = found.and_then(|kv| clients.encryption.keyring.decrypt(&kv.key, &kv.value).ok());
            if let Some(plaintext) = plaintext {
                return Ok::<_, Error>(cluster_ips(&plaintext));
            }
        }
        Ok(Vec::new())
    };
    let (primary, standby) = tokio::try_join!(read_from(clients.primary), read_from(clients.standby))?;
    Ok([primary, standby])
}
