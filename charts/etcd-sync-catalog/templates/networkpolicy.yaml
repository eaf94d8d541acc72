{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {app: etcd-sync-catalog}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: 8443}]
      {{- with .Values.catalog.allowFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  # PostgreSQL and the API servers of PediaClusters can have any address and port.
  egress: [{}]
{{- end }}
