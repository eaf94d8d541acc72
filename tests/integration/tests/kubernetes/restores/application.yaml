apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "{{ .Release.Name }}"}
---
apiVersion: v1
kind: Secret
metadata: {name: app}
stringData: {password: first}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: app}
data: {mode: first}
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec: {ports: [{port: 80}]}
{{- range list "Deployment" "DaemonSet" "StatefulSet" }}
---
apiVersion: apps/v1
kind: {{ . }}
metadata: {name: app}
spec:
  {{- if ne . "DaemonSet" }}
  replicas: 0
  {{- end }}
  {{- if eq . "StatefulSet" }}
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
  {{- end }}
  selector: {matchLabels: {app: {{ . }}}}
  template:
    metadata: {labels: {app: {{ . }}}}
    spec: {containers: [{name: main, image: registry.example.com/app:1}]}
{{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: app}
spec:
  schedule: "0 0 1 1 *"
  suspend: true
  jobTemplate:
    spec:
      template:
        spec: {restartPolicy: Never, containers: [{name: main, image: registry.example.com/app:1}]}
