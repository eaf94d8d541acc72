{{- if .Values.hub.enabled }}
{{- $name := get .Values.hub.config "reserved-namespace" | default "clusternet-reserved" }}
{{- /* Helm refuses objects of other owners, so an existing namespace, such as a replicated one, is used as it is. */}}
{{- if not (lookup "v1" "Namespace" "" $name) }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ quote $name }}
  annotations:
    # Deleting this namespace deletes all Manifests.
    helm.sh/resource-policy: keep
{{- end }}
{{- end }}
