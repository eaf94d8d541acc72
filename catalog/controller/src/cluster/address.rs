//! Finds the API server of a PediaCluster, for requests that carry the caller's credentials.

use std::sync::Arc;

use common_apiserver::proxy::Target;
use kube::Api;
use kube::api::DynamicObject;

use super::settings::{self, Failure, Secrets};
use super::spec::{DesiredCluster, pedia_clusters};
use crate::args::Gates;
use crate::remote::EndpointError;

/// The PediaClusters in the local cluster.
pub struct PediaClusters {
    /// The local API server.
    pub local: kube::Client,
    /// The namespace of their Secrets.
    pub namespace: String,
    pub gates: Gates,
}

/// The route to a PediaCluster.
pub enum Address {
    /// A direct connection to the cluster's API server.
    Direct(Box<Target>),
    /// The path of the hub's proxy in the local API server.
    Hub(String),
}

/// A failure to find the route to a PediaCluster.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// The local API server did not return the PediaCluster.
    #[error("{0}")]
    Unreadable(common_kube::Error),
    #[error("the PediaCluster's spec does not match the schema of the CRD")]
    SchemaMismatch,
    /// The spec or one of its Secrets is invalid, or a Secret cannot be read.
    #[error("cannot use the PediaCluster {name}: {failure}")]
    Unusable { name: String, failure: Failure },
    /// The server cannot be verified, or its connection settings are invalid.
    #[error("{0}")]
    UnusableTarget(EndpointError),
}

impl PediaClusters {
    /// Reads the address and the CA of a PediaCluster. The result contains none of its credentials.
    pub async fn address(&self, name: &str) -> Result<Address, AddressError> {
        let PediaClusters { local, namespace, gates } = self;
        let api = Api::<DynamicObject>::all_with(local.clone(), &pedia_clusters());
        let found =
            common_kube::request("local cluster", &format!("read the PediaCluster {name}"), api.get(name)).await;
        let spec = DesiredCluster::new(Arc::new(found.map_err(AddressError::Unreadable)?), |_| None).spec();
        let spec = spec.ok_or(AddressError::SchemaMismatch)?;
        match settings::endpoint(&Secrets { local, namespace }, *gates, &spec).await {
            Ok(endpoint) if endpoint.is_behind_hub() => Ok(Address::Hub(endpoint.url().to_owned())),
            Ok(endpoint) => Ok(Address::Direct(Box::new(endpoint.target().map_err(AddressError::UnusableTarget)?))),
            Err(failure) => Err(AddressError::Unusable { name: name.to_owned(), failure }),
        }
    }
}
