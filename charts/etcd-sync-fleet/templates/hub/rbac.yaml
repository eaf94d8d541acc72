{{- if .Values.hub.enabled }}
{{- $hub := dict "root" . "app" "etcd-sync-hub" }}
apiVersion: v1
kind: ServiceAccount
{{ include "fleet.metadata" $hub }}
{{ include "fleet.role" $hub }}
rules:
  # The leader's label.
  - {apiGroups: [""], resources: [pods], verbs: [list, patch]}
{{ include "fleet.role" (merge (dict "namespace" "kube-system") $hub) }}
rules:
  # The CAs of client certificates and of the API server's proxy.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [get, list, watch]}
{{ include "fleet.role" (merge (dict "namespace" "kube-public") $hub) }}
rules:
  # The gate, which marks a standby.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync], verbs: [get]}
{{ include "fleet.role" (merge (dict "namespace" "") $hub) }}
rules:
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  {{- if .Values.hub.tls.selfSigned }}
  # The leader's certificate.
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], resourceNames: [v1alpha1.proxies.clusternet.io, v1alpha1.shadow], verbs: [get, patch]}
  {{- end }}
  - {apiGroups: [clusters.clusternet.io], resources: [clusterregistrationrequests], verbs: [get, list, watch, patch, delete]}
  - {apiGroups: [clusters.clusternet.io], resources: [clusterregistrationrequests/status], verbs: [patch]}
  - {apiGroups: [clusters.clusternet.io], resources: [managedclusters], verbs: [get, list, watch, create, patch]}
  # Each child's namespace, account and token. RBAC cannot limit these rules to namespaces that do not exist yet, so protect
  # the hub's account like a cluster administrator's.
  - {apiGroups: [""], resources: [namespaces], verbs: [get, create, patch]}
  - {apiGroups: [""], resources: [serviceaccounts], verbs: [create, patch, deletecollection]}
  - {apiGroups: [""], resources: [serviceaccounts/token], verbs: [create]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [roles, rolebindings, clusterroles, clusterrolebindings], verbs: [create, patch]}
  # The children's permissions. The hub must hold them to grant them.
  - {apiGroups: [clusters.clusternet.io], resources: [managedclusters/status], verbs: [get, update, patch]}
  - {apiGroups: [fleet.etcd-sync.io], resources: [links, links/status], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: ["", events.k8s.io], resources: [events], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [child-cluster-deployer], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [proxies.clusternet.io], resources: [sockets, sockets/attach], verbs: [get]}
  - {apiGroups: [apps.clusternet.io], resources: [descriptions, helmreleases], verbs: [get, list, watch]}
  - {apiGroups: [apps.clusternet.io], resources: [descriptions/status, helmreleases/status], verbs: [get, update, patch]}
  {{- if .Values.hub.featureGates.MultiClusterService }}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports], verbs: [get, list, watch]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports/status], verbs: [patch]}
  - {apiGroups: [""], resources: [services], verbs: [list, watch, create, patch, delete]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch, create, update, patch, delete]}
  {{- end }}
  {{- if .Values.hub.featureGates.Deployer }}
  # Distribution. The Secrets are the logins of chart repositories, and their copies for children.
  - {apiGroups: [apps.clusternet.io], resources: [subscriptions, bases, manifests, helmcharts, localizations, globalizations], verbs: [get, list, watch]}
  - {apiGroups: [apps.clusternet.io], resources: [subscriptions, subscriptions/status, bases/status, helmcharts/status], verbs: [patch]}
  - {apiGroups: [apps.clusternet.io], resources: [bases, descriptions, helmreleases], verbs: [create, update, patch, delete]}
  - {apiGroups: [""], resources: [namespaces], verbs: [list]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, list, create, update, delete]}
  {{- end }}
{{- end }}
