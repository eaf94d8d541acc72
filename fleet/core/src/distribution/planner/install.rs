//! Brings a selected cluster's objects in line with the Subscription.

use serde_json::json;

use super::action::{Action, Change, Content, Kind};
use super::division::Replicas;
use super::feeds::ResolvedFeed;
use super::input::{Cluster, Input, Installed, Metadata, Origin, Stored};
use super::intent::Selection;
use super::layers::{self, SavedOverrides};
use super::placement::PlacementRecord;
use super::problem::Problem;
use super::releases::Releases;
use super::render::{Rendered, Renderer};
use super::version::{self, Versions};
use super::{labels, uninstall};
use crate::distribution::model::{BaseSpec, Deployer, DescriptionSpec, Feed, Reference};
use crate::distribution::names::{self, INPUTS_ANNOTATION, ORIGIN_ANNOTATION};
use crate::names::{CLUSTER_ID_LABEL, CLUSTER_LOCAL_LABEL, generated};

/// Plans the installation of one Subscription in one selected cluster.
pub struct Installer<'a> {
    input: &'a Input,
    namespace: &'a str,
    cluster: &'a Cluster,
    installed: &'a Installed,
    origin: Origin,
    feeds: &'a [Feed],
    record: &'a PlacementRecord,
    replicas: Replicas,
}

/// The writes that bring a cluster up to date.
pub struct Installation {
    pub actions: Vec<Action>,
    pub problem: Option<Problem>,
    /// The Descriptions that the cluster should have.
    specs: Vec<DescriptionSpec>,
}

impl<'a> Installer<'a> {
    pub fn new(input: &'a Input, selection: &'a Selection, namespace: &'a str, replicas: Replicas) -> Installer<'a> {
        let subscription = selection.subscription;
        let installed = input.installed_in(namespace);
        let cluster = &input.clusters[namespace];
        let name = &subscription.name;
        let base = match (&installed.base, installed.origin()) {
            (Some(base), _) => base.metadata.name.clone(),
            (None, Some(origin)) => origin.base,
            _ if input.name_taken.contains(namespace) => names::joined(&[&generated(name, &subscription.namespace)]),
            _ => name.clone(),
        };
        let origin = Origin {
            subscription: subscription.reference(),
            uid: subscription.uid.clone(),
            generation: subscription.generation,
            cluster_uid: cluster.uid.clone(),
            base,
            edit: selection.edit.clone(),
        };
        let feeds = &selection.spec.feeds;
        let record = &selection.placement[namespace].record;
        Installer { input, namespace, cluster, installed, origin, feeds, record, replicas }
    }

    /// Plans the writes of the Base and its Descriptions, HelmReleases and Secrets. If there is a problem, only the
    /// Base is written.
    pub fn plan(&self, items: Result<&[ResolvedFeed], &Problem>) -> Installation {
        let old = self.installed.base.as_ref().and_then(|base| base.spec.as_ref());
        let saved_overrides = old.map(|spec| spec.applied_overrides.clone()).unwrap_or_default();
        let contents = items.map_err(Problem::clone).and_then(|items| self.contents(items, &saved_overrides));
        let (mut installation, applied_overrides) = contents.unwrap_or_else(|problem| {
            (Installation { actions: Vec::new(), problem: Some(problem), specs: Vec::new() }, saved_overrides)
        });
        installation.actions.splice(..0, self.base(BaseSpec { feeds: self.feeds.to_vec(), applied_overrides }));
        installation
    }

    /// Plans the writes for a cluster that keeps its version. It is still scaled, and its Base still records its labels.
    pub fn plan_without_changes(&self) -> Vec<Action> {
        let base = self.installed.base.as_ref().and_then(|base| self.base(base.spec.clone()?));
        let scaling = self.installed.generic().and_then(|old| {
            let spec = Some(version::scaled(old.spec.as_ref()?, &self.replicas))
                .filter(|new| Some(new) != old.spec.as_ref())?;
            Some(Action::new(Kind::Description, &old.metadata, Change::Put(Box::new(Content::Description(spec)))))
        });
        base.into_iter().chain(scaling).collect()
    }

    /// Compares the planned version with the installed one.
    pub fn versions(&self, Installation { actions, problem, specs }: &Installation) -> Versions {
        Versions::new(self.installed, problem.is_none().then_some(specs), actions, &self.replicas)
    }

    fn base(&self, spec: BaseSpec) -> Option<Action> {
        self.put(self.installed.base.as_slice(), &self.origin.base, spec, Content::Base, None)
    }

    /// Returns the writes of the Descriptions, HelmReleases and Secrets, and the overrides to save in the Base.
    fn contents(
        &self,
        items: &[ResolvedFeed],
        saved: &SavedOverrides,
    ) -> Result<(Installation, SavedOverrides), Problem> {
        let installed = self.installed;
        let renderer = Renderer::new(self.namespace, self.cluster, &installed.descriptions, saved);
        let render = |deployer| renderer.render(deployer, items, &self.replicas);
        let generic = render(Deployer::Generic)?;
        let helm = render(Deployer::Helm)?;
        let specs = vec![generic.spec.clone(), helm.spec.clone()];
        let mut copies = generic.copies.clone();
        copies.extend(helm.copies.clone());
        layers::drop_oversized_copies(&mut copies);
        let [generic_name, helm_name] = ["generic", "helm"].map(|suffix| names::joined(&[&self.origin.base, suffix]));
        let description = Reference { namespace: self.namespace.to_owned(), name: helm_name.clone() };
        let wanted = Releases::of(&description, &helm.spec, self.cluster, &installed.releases, self.input)?;

        let mut actions = Vec::from_iter(self.description(&helm_name, helm));
        for (name, data) in &wanted.secrets {
            actions.extend(self.put(&installed.secrets, name, data.clone(), Content::Secret, None));
        }
        for (name, spec) in &wanted.specs {
            actions.extend(self.put(&installed.releases, name, spec.clone(), Content::HelmRelease, None));
        }
        let removed =
            Vec::from_iter(installed.releases.iter().filter(|old| !wanted.specs.contains_key(&old.metadata.name)));
        for old in &removed {
            if old.spec.as_ref().is_some_and(|spec| wanted.contains(spec)) {
                // The HelmChart has moved to another namespace of the parent, and a new HelmRelease manages the same
                // release. Delete the old HelmRelease without uninstalling.
                actions.push(Action::new(Kind::HelmRelease, &old.metadata, Change::Delete))
            } else {
                actions.extend(uninstall::release(old))
            }
        }
        // Write the generic Description first, because a new release may wait for its Namespace. If releases are
        // removed, write it last, because the deployer permanently keeps a Namespace that still has a wanted release.
        if let Some(action) = self.description(&generic_name, generic) {
            actions.insert(if removed.is_empty() { 0 } else { actions.len() }, action);
        }
        let unused = installed.secrets.iter().filter(|old| !wanted.secrets.contains_key(&old.metadata.name));
        actions.extend(unused.map(|old| Action::new(Kind::Secret, &old.metadata, Change::Delete)));
        Ok((Installation { actions, problem: None, specs }, copies))
    }

    fn description(&self, name: &str, Rendered { spec, inputs, events, .. }: Rendered) -> Option<Action> {
        let existing = &self.installed.descriptions;
        if spec.raw.is_empty() {
            return uninstall::description(existing.iter().find(|old| old.metadata.name == name)?, self.installed);
        }
        Some(Action { events, ..self.put(existing, name, spec, Content::Description, Some(inputs))? })
    }

    /// Creates or replaces an object unless it is current. It gets no owner, so a garbage collector never deletes it.
    fn put<S: PartialEq, T>(
        &self,
        existing: &[Stored<S, T>],
        name: &str,
        spec: S,
        content: fn(S) -> Content,
        inputs: Option<String>,
    ) -> Option<Action> {
        let old = existing.iter().find(|old| old.metadata.name == name);
        let new = || Metadata { namespace: self.namespace.to_owned(), name: name.to_owned(), ..Metadata::default() };
        let mut metadata = old.map_or_else(new, |old| old.metadata.clone());
        metadata.labels.extend(names::subscription_labels(&self.origin.subscription));
        for key in [CLUSTER_ID_LABEL, CLUSTER_LOCAL_LABEL] {
            match self.cluster.labels.get(key) {
                Some(value) => metadata.labels.insert(key.to_owned(), value.clone()),
                None => metadata.labels.remove(key),
            };
        }
        metadata.annotations.insert(ORIGIN_ANNOTATION.to_owned(), json!(self.origin).to_string());
        metadata.annotations.extend(inputs.map(|inputs| (INPUTS_ANNOTATION.to_owned(), inputs)));
        let is_same_spec = old.is_some_and(|old| old.spec.as_ref() == Some(&spec));
        let content = content(spec);
        if content.kind() == Kind::Base {
            labels::record(&mut metadata, self.cluster);
            self.record.write_to(&mut metadata);
        }
        if is_same_spec && old.is_some_and(|old| old.metadata == metadata) {
            return None;
        }
        Some(Action::new(content.kind(), &metadata, Change::Put(Box::new(content))))
    }
}
