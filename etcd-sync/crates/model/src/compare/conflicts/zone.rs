//! PersistentVolumes that no node of the standby can use.
//!
//! Source: kube-scheduler's plugin VolumeBinding matches a volume's `nodeAffinity` with the labels of a node, and VolumeZone does
//! so with the volume's zone and region labels. CSI drivers put their own topology keys into `nodeAffinity`.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use etcd_sync_core::object::Header;

use super::Kind;
use super::bounded::BoundedMap;
use super::report::ConflictCollector;
use crate::fields::{Fields, Path};

const AFFINITY_TERMS: Path = Path("/spec/nodeAffinity/required/nodeSelectorTerms", &[2, 9, 1, 1]);
const EXPRESSIONS: Path = Path("/matchExpressions", &[1]);

/// The zone and region labels, each with its deprecated name.
const TOPOLOGY_LABELS: [[&str; 2]; 2] = [
    ["topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone"],
    ["topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region"],
];

/// Separates the zones in the label of a regional volume.
const ZONE_SEPARATOR: &str = "__";

type Labels = BTreeMap<String, String>;

#[derive(Debug)]
pub(super) struct Zones {
    nodes: BoundedMap<Bytes, Labels>,
    volumes: BoundedMap<Bytes, Placement>,
}

/// A volume's node constraints. A node must meet all requirements of at least one term.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Placement {
    terms: Vec<Vec<Requirement>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Requirement {
    key: String,
    operator: String,
    values: Vec<String>,
}

impl Zones {
    pub fn new(max: usize) -> Self {
        Zones { nodes: BoundedMap::new(max), volumes: BoundedMap::new(max) }
    }

    /// Records the labels of a standby Node.
    pub fn add_node(&mut self, key: &Bytes, header: &Header) {
        self.nodes.entry(key.clone(), || header.labels.iter().cloned().collect());
    }

    /// Records the placement of a synchronized volume, live or waiting.
    pub fn add_volume(&mut self, key: &Bytes, header: &Header, plain: &[u8]) {
        if let Some(placement) = Placement::of(header, plain) {
            self.volumes.entry(key.clone(), || placement);
        }
    }

    pub fn finish(&self, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        if !self.nodes.is_complete() {
            let max = self.nodes.max();
            gaps.push(format!("The standby has more than {max} nodes, so the zones of volumes were not checked."));
            return;
        }
        let nodes: Vec<&Labels> = self.nodes.iter().map(|(_, labels)| labels).collect();
        let mut unmet = HashMap::new();
        for (key, placement) in self.volumes.iter() {
            if let Some(detail) = unmet.entry(placement).or_insert_with(|| placement.unmet(&nodes)) {
                found.add(Kind::VolumeZone, key, &[], detail.as_str());
            }
        }
        if !self.volumes.is_complete() {
            gaps.push(format!("Only the zones of the first {} volumes were checked.", self.volumes.max()));
        }
    }
}

impl Placement {
    /// Reads a volume's node constraints. `None` if it has none or cannot be decoded.
    fn of(header: &Header, plain: &[u8]) -> Option<Placement> {
        let from_label = |key: &&str| {
            let values = header.label(key)?.split(ZONE_SEPARATOR).map(str::to_owned).collect();
            Some(Requirement { key: (*key).to_owned(), operator: "In".to_owned(), values })
        };
        let labels: Vec<Requirement> = TOPOLOGY_LABELS.iter().flatten().filter_map(from_label).collect();
        let affinity = Fields::of_well_formed(plain)?.all_with_empty(AFFINITY_TERMS);
        let term = |term: &Fields| term.all(EXPRESSIONS).iter().map(Requirement::of).chain(labels.clone()).collect();
        let mut terms: Vec<Vec<Requirement>> = affinity.iter().map(term).collect();
        if terms.is_empty() {
            terms.push(labels);
        }
        terms.iter().all(|term| !term.is_empty()).then_some(Placement { terms })
    }

    /// Describes the requirements that `nodes` do not meet. Returns `None` if any node can use the volume.
    fn unmet(&self, nodes: &[&Labels]) -> Option<String> {
        let mut alternatives = Vec::new();
        for term in &self.terms {
            if nodes.iter().any(|node| term.iter().all(|requirement| requirement.is_met_by(node))) {
                return None;
            }
            let is_unmet = |requirement: &&Requirement| !nodes.iter().any(|node| requirement.is_met_by(node));
            let mut unmet: Vec<String> = term.iter().filter(is_unmet).map(Requirement::text).collect();
            if unmet.is_empty() {
                // Each requirement matches some node, but no node matches all of them, so list the whole term.
                unmet.extend(term.iter().map(Requirement::text));
            }
            unmet.dedup();
            alternatives.push(unmet.join(" and "));
        }
        Some(alternatives.join(", or "))
    }
}

impl Requirement {
    fn of(expression: &Fields) -> Requirement {
        Requirement {
            key: expression.text(Path("/key", &[1])),
            operator: expression.text(Path("/operator", &[2])),
            values: expression.texts(Path("/values", &[3])),
        }
    }

    fn is_met_by(&self, node: &Labels) -> bool {
        let current_name =
            || TOPOLOGY_LABELS.iter().find(|[_, deprecated]| *deprecated == self.key).map(|[name, _]| *name);
        let value = node.get(&self.key).or_else(|| node.get(current_name()?));
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        let numbers = || value?.parse::<i64>().ok().zip(self.values.first()?.parse::<i64>().ok());
        match self.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            "Gt" => numbers().is_some_and(|(value, bound)| value > bound),
            "Lt" => numbers().is_some_and(|(value, bound)| value < bound),
            _ => false,
        }
    }

    /// Formats the requirement with the zone first, because a failover shows only the start of a warning.
    fn text(&self) -> String {
        let Requirement { key, operator, values } = self;
        match operator.as_str() {
            "In" => format!("{} in {key}", values.join(" or ")),
            _ => format!("{key} {operator} {}", values.join(", ")).trim_end().to_owned(),
        }
    }
}
