# Custom resources that release 0.8.0 stores, with every kind. The values are made up. Do not change this file after the release.
apiVersion: clusters.clusternet.io/v1beta1
kind: ClusterRegistrationRequest
metadata:
  name: clusternet-3f2b8c1e-5d4a-4e6f-9a7b-0c1d2e3f4a5b
  annotations:
    fleet.etcd-sync.io/public-key: CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
spec:
  clusterId: 3f2b8c1e-5d4a-4e6f-9a7b-0c1d2e3f4a5b
  clusterType: EdgeCluster
  clusterName: edge-1
  clusterNamespace: clusternet-b7x2k
  clusterLabels: {region: north}
  syncMode: Dual
status:
  result: Approved
  dedicatedNamespace: clusternet-b7x2k
  managedClusterName: edge-1
  token: ZW5jcnlwdGVk
  caCertificate: Y2VydGlmaWNhdGU=
---
apiVersion: clusters.clusternet.io/v1beta1
kind: ClusterRegistrationRequest
metadata:
  name: denied
spec:
  clusterId: 3f2b8c1e-5d4a-4e6f-9a7b-0c1d2e3f4a5b
  syncMode: Pull
status:
  result: Denied
  errorMessage: the request's name does not match its ID and key
---
apiVersion: clusters.clusternet.io/v1beta1
kind: ManagedCluster
metadata:
  name: edge-1
  namespace: clusternet-b7x2k
  labels:
    clusters.clusternet.io/cluster-id: 3f2b8c1e-5d4a-4e6f-9a7b-0c1d2e3f4a5b
    clusters.clusternet.io/cluster-name: edge-1
    region: north
  annotations:
    fleet.etcd-sync.io/public-key: CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
spec:
  clusterId: 3f2b8c1e-5d4a-4e6f-9a7b-0c1d2e3f4a5b
  clusterType: EdgeCluster
  syncMode: Dual
status:
  lastObservedTime: "2026-12-01T10:03:00Z"
  heartbeatFrequencySeconds: 180
  k8sVersion: v1.36.3
  agentVersion: 0.5.0
  platform: linux/amd64
  apiserverURL: https://192.0.2.20:6443
  caCertificate: Y2VydGlmaWNhdGU=
  healthz: true
  livez: true
  readyz: true
  appPusher: false
  useSocket: true
  clusterCIDR: 10.244.0.0/16
  serviceCIDR: 10.96.0.0/16
  capacity: {cpu: "24", memory: 96Gi}
  allocatable: {cpu: 23500m, memory: 90Gi}
  nodeStatistics: {readyNodes: 4, notReadyNodes: 3, unknownNodes: 2, lostNodes: 1}
  conditions:
    - {type: Ready, status: "True", reason: ManagedClusterReady, message: "", lastTransitionTime: "2026-12-01T10:00:00Z"}
---
apiVersion: fleet.etcd-sync.io/v1alpha1
kind: Link
metadata:
  name: etcd-sync
  namespace: clusternet-b7x2k
  labels:
    clusters.clusternet.io/cluster-id: 3f2b8c1e-5d4a-4e6f-9a7b-0c1d2e3f4a5b
spec: {link: default, primary: site-a, standby: site-b}
status:
  role: standby
  phase: streaming
  pausedReason: a mass deletion needs approval
  leader: etcd-sync-7c644d9f64-x2x4k
  lagSeconds: 12
  lagRevisions: 340
  headroomSeconds: 280
  sourceDemoted: false
  followed: false
  observedAt: "2026-12-01T10:03:00Z"
  missed: 1
  surplus: 2
  mismatched: 3
  waiting: 4
  verdictAt: "2026-12-01T10:01:00Z"
  verdict: CannotTell
  message: the primary does not respond
---
apiVersion: policy.clusterpedia.io/v1alpha1
kind: ClusterImportPolicy
metadata:
  name: sites
spec:
  source: {group: example.com, versions: [v1], resource: sites, selectorTemplate: "{{ .source.spec.imported }}"}
  references:
    - {key: access, group: "", versions: [v1], resource: secrets, namespaceTemplate: sites, nameTemplate: "{{ .source.metadata.name }}"}
  nameTemplate: "site-{{ .source.metadata.name }}"
  template: "spec: {kubeconfig: {{ .references.access.data.value }}, syncResources: []}"
  creationCondition: "{{ .source.status.ready }}"
status:
  conditions:
    - {type: Validated, status: "True", reason: Success, message: "", observedGeneration: 1, lastTransitionTime: "2026-12-01T10:00:00Z"}
---
apiVersion: policy.clusterpedia.io/v1alpha1
kind: PediaClusterLifecycle
metadata:
  name: site-north
spec:
  source: {group: example.com, version: v1, resource: sites, namespace: sites, name: north}
  references:
    - {key: access, group: "", version: v1, resource: secrets, namespaceTemplate: sites, nameTemplate: "{{ .source.metadata.name }}"}
  template: "spec: {kubeconfig: {{ .references.access.data.value }}, syncResources: []}"
  creationCondition: "{{ .source.status.ready }}"
status:
  conditions:
    - {type: Created, status: "True", reason: PediaClusterCreated, message: "", observedGeneration: 1, lastTransitionTime: "2026-12-01T10:00:00Z"}
  references:
    - {group: "", version: v1, resource: secrets, namespace: sites, name: north}
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Subscription
metadata: {namespace: default, name: shop}
spec:
  schedulingStrategy: Replication
  subscribers:
    - clusterAffinity: {matchLabels: {tier: edge}, matchExpressions: [{key: region, operator: In, values: [north]}]}
  feeds: [{apiVersion: v1, kind: ConfigMap, namespace: shop, name: settings}]
status: {bindingClusters: [clusternet-5l82l/site-b], desiredReleases: 1, completedReleases: 0, reason: a feed is missing, observedGeneration: 1}
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Base
metadata: {namespace: clusternet-5l82l, name: shop}
spec:
  feeds: [{apiVersion: v1, kind: ConfigMap, namespace: shop, name: settings}]
status: {reason: a feed is missing}
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Description
metadata: {namespace: clusternet-5l82l, name: shop-helm}
spec: {deployer: Helm, charts: [{namespace: default, name: web}], raw: [e30=], chartRaw: [e30=], uninstall: true}
status:
  phase: Failure
  reason: access was denied
  observedGeneration: 1
  manifestStatuses: [{apiVersion: v1, kind: ConfigMap, namespace: shop, name: settings}]
---
apiVersion: apps.clusternet.io/v1alpha1
kind: HelmChart
metadata: {namespace: default, name: web}
spec:
  repo: oci://registry.example.com/charts
  chart: web
  version: 1.0.0
  targetNamespace: shop
  chartPullSecret: {namespace: default, name: login}
  timeoutSeconds: 600
  createNamespace: false
  plainHTTP: true
  wait: true
  waitForJob: true
  replace: true
  atomic: true
  upgradeAtomic: true
  skipCRDs: true
  replaceCRDs: true
  disableHooks: true
  force: true
status: {phase: NotFound, reason: access was denied, observedGeneration: 1}
---
apiVersion: apps.clusternet.io/v1alpha1
kind: HelmRelease
metadata: {namespace: clusternet-5l82l, name: shop-helm-default-web}
spec:
  repo: oci://registry.example.com/charts
  chart: web
  version: 1.0.0
  targetNamespace: shop
  chartPullSecret: {namespace: default, name: login}
  timeoutSeconds: 600
  createNamespace: false
  plainHTTP: true
  wait: true
  waitForJob: true
  replace: true
  atomic: true
  upgradeAtomic: true
  skipCRDs: true
  replaceCRDs: true
  disableHooks: true
  force: true
  releaseName: web
  overrides: e30=
  uninstall: true
status:
  phase: failed
  description: access was denied
  version: 2
  firstDeployed: "2026-01-02T03:04:05Z"
  lastDeployed: "2026-01-03T03:04:05Z"
  observedGeneration: 1
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Localization
metadata: {namespace: clusternet-5l82l, name: port}
spec:
  feed: {apiVersion: v1, kind: ConfigMap, namespace: shop, name: settings}
  priority: 100
  overridePolicy: ApplyNow
  overrides: [{name: port, type: FieldMergePatch, value: "port: 80", fieldPath: /data/config.yaml, fieldFormat: YAML}]
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Globalization
metadata: {name: canary}
spec:
  feed: {apiVersion: apps.clusternet.io/v1alpha1, kind: HelmChart, namespace: default, name: web}
  clusterAffinity: {matchLabels: {stage: canary}}
  priority: 600
  overridePolicy: ApplyLater
  overrides: [{type: Helm, value: "spec: {version: 2.0.0}", overrideChart: true}]
---
apiVersion: apps.clusternet.io/v1alpha1
kind: Manifest
metadata: {namespace: clusternet-reserved, name: configmaps.shop.settings}
template: {apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: settings}, data: {config.yaml: "port: 8080"}}
