apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
data:
  config.yaml: |
    {{- include "catalog.config" . | nindent 4 }}
