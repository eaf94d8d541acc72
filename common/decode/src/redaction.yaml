# Values that never reach the database. Each is emptied, and its keys are kept. The same resources also lose the values of all
# annotations that annotations.yaml does not list. Any other resource that etcd stores encrypted gets the path *.
#
# resource: GROUP/RESOURCE. The core group is empty.
# paths:    Keys separated by dots, or quoted as in ['a.b']. A path continues into every item of a list. * is any key,
#           and ** is any number of keys. At the top, neither matches apiVersion, kind or metadata.
# values:   Marks the rule that --secrets=whole lifts, except for service account tokens.

# Source: Secret in k8s.io/api/core/v1.
- resource: /secrets
  paths: [data, stringData]
  values: true

# OpenShift copies a service account token into its pull secrets, and kapp copies the whole manifest.
# With --secrets=whole, Secrets other than tokens lose only these annotations.
- resource: /secrets
  paths:
    - metadata.annotations['openshift.io/token-secret.value']
    - metadata.annotations['kapp.k14s.io/original']

# Source: ClusterSpec in Clusterpedia's cluster/v1alpha2.
- resource: cluster.clusterpedia.io/pediaclusters
  paths: [spec.kubeconfig, spec.tokenData, spec.certData, spec.keyData]

# The token with which a registered cluster's agent signs in.
- resource: clusters.clusternet.io/clusterregistrationrequests
  paths: [status.token]

# The platform's field names are unverified, so these paths match at any depth.
- resource: platform.tkestack.io/clustercredentials
  paths: ["*"]
- resource: platform.tkestack.io/machines
  paths: ["**.password", "**.privateKey", "**.passPhrase"]
- resource: platform.tkestack.io/clusters
  paths: ["**.password", "**.privateKey", "**.passPhrase"]

# Distributed objects, Helm values and overrides can contain Secrets, and a chart's notes can repeat its values.
- resource: apps.clusternet.io/manifests
  paths: [template]
- resource: apps.clusternet.io/bases
  paths: [spec.appliedOverrides]
- resource: apps.clusternet.io/descriptions
  paths: [spec.raw, spec.chartRaw]
- resource: apps.clusternet.io/helmreleases
  paths: [spec.overrides, status.notes]
- resource: apps.clusternet.io/localizations
  paths: [spec.overrides.value]
- resource: apps.clusternet.io/globalizations
  paths: [spec.overrides.value]
