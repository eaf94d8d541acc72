{{- if .Values.hub.enabled }}
{{- $hub := dict "root" . "app" "etcd-sync-hub" }}
{{- $subjects := .Values.proxy.users }}
{{- if .Values.proxy.anonymous }}{{ $subjects = append $subjects (dict "kind" "User" "name" "system:anonymous") }}{{ end }}
{{ include "fleet.role" (merge (dict "name" "clusternet:system:socketsproxy" "namespace" "" "subjects" $subjects) $hub) }}
rules:
  - {apiGroups: [proxies.clusternet.io], resources: [sockets/proxy], verbs: ["*"]}
  # Callers pass their credentials for the child as extras of the user clusternet.
  - {apiGroups: [""], resources: [users], resourceNames: [clusternet], verbs: [impersonate]}
  - apiGroups: [authentication.k8s.io]
    resources:
      {{- range list "token" "certificate" "privatekey" "impersonate-user" "impersonate-group" "impersonate-uid" }}
      - userextras/clusternet-{{ . }}
      {{- end }}
    verbs: [impersonate]
{{ include "fleet.role" (merge (dict "name" "clusternet:system:impersonated" "namespace" "" "subjects" (list (dict "kind" "User" "name" "clusternet"))) $hub) }}
rules:
  # The API server authorizes such a request as the impersonated user.
  - {apiGroups: [proxies.clusternet.io], resources: [sockets/proxy], verbs: ["*"]}
{{- end }}
