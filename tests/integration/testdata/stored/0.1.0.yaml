# Custom resources with every field that release 0.1.0 uses. The values are made up. Do not change this file after the release.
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
  agentVersion: 0.1.0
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
