{{- if .Values.certManager.enabled }}
{{- $issuer := .Values.certManager.issuerRef }}
{{- if not $issuer.name }}{{ fail "certManager.issuerRef.name is not set: set it to the issuer that has the CA of the primary's etcd" }}{{ end }}
{{- if not .Values.primary.clientSecret }}{{ fail "primary.clientSecret is not set: certManager writes the certificate into that Secret" }}{{ end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Values.primary.clientSecret }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync") | nindent 4 }}
spec:
  secretName: {{ quote .Values.primary.clientSecret }}
  # If etcd's authentication is enabled, etcd uses this as the name of the user.
  commonName: {{ .Values.primary.user | default "etcd-sync" | quote }}
  duration: 2160h
  renewBefore: 720h
  usages: [digital signature, key encipherment, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef:
    name: {{ quote $issuer.name }}
    kind: {{ quote $issuer.kind }}
    group: {{ quote $issuer.group }}
{{- end }}
