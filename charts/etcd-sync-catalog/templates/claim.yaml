{{- $claim := .Values.storage.persistentVolumeClaim }}
{{- if and (eq .Values.storage.type "persistentVolumeClaim") (not $claim.existingClaim) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
  annotations:
    # The objects of a failed cluster cannot be read again.
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with $claim.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ quote $claim.size }}}
{{- end }}
