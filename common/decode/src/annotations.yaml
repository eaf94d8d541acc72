# Annotations that keep their values in a redacted object. All others are emptied, because tools copy whole objects, command lines
# and hashes of values into annotations.
#
# List only exact names whose values are names, numbers, times or fixed words: no free text, copy or hash.
# After removing a name, increase REDACTION_REVISION, so that stored rows are cleaned.
# This list is not part of the feeds' fingerprints, because a change of those would delete history.

# Kubernetes and kubectl
- batch.kubernetes.io/cronjob-scheduled-timestamp
- deployment.kubernetes.io/desired-replicas
- deployment.kubernetes.io/max-replicas
- deployment.kubernetes.io/revision
- deprecated.daemonset.template.generation
- ingressclass.kubernetes.io/is-default-class
- kubectl.kubernetes.io/default-container
- kubectl.kubernetes.io/restartedAt
- kubernetes.io/ingress.class
- kubernetes.io/service-account.name
- kubernetes.io/service-account.uid
- storageclass.kubernetes.io/is-default-class
- volume.beta.kubernetes.io/storage-class

# Helm
- helm.sh/hook
- helm.sh/hook-delete-policy
- helm.sh/hook-weight
- helm.sh/resource-policy
- meta.helm.sh/release-name
- meta.helm.sh/release-namespace

# cert-manager. These values are also in the public certificate, or name other objects.
- cert-manager.io/allow-direct-injection
- cert-manager.io/alt-names
- cert-manager.io/certificate-name
- cert-manager.io/common-name
- cert-manager.io/ip-sans
- cert-manager.io/issuer-group
- cert-manager.io/issuer-kind
- cert-manager.io/issuer-name
- cert-manager.io/uri-sans

# Argo CD, Flux and kapp
- argocd.argoproj.io/compare-options
- argocd.argoproj.io/hook
- argocd.argoproj.io/sync-options
- argocd.argoproj.io/sync-wave
- argocd.argoproj.io/tracking-id
- kapp.k14s.io/identity
- kustomize.toolkit.fluxcd.io/prune
- kustomize.toolkit.fluxcd.io/reconcile

# The fleet
- apps.clusternet.io/owned-by-description
- apps.clusternet.io/skip-validating
- fleet.etcd-sync.io/uninstall-on-delete
