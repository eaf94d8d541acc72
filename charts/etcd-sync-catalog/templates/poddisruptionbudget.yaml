{{- if and .Values.podDisruptionBudget.enabled (include "catalog.postgres" .) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  {{- if semverCompare ">=1.27.0-0" .Capabilities.KubeVersion.Version }}
  # Pods are not ready while the database is down: this must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels: {app: etcd-sync-catalog}
{{- end }}
