apiVersion: v1
kind: Service
metadata:
  name: etcd-sync-monitor
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-monitor") | nindent 4 }}
spec:
  type: ClusterIP
  ipFamilyPolicy: {{ .Values.monitor.service.ipFamilyPolicy }}
  selector: {app: etcd-sync-monitor}
  ports:
    - {name: http, port: 80, targetPort: http}
    {{- if .Values.monitor.tlsSecret }}
    # The same container port, so port 80 speaks only HTTPS too.
    - {name: https, port: 443, targetPort: http}
    {{- end }}
---
# Headless: for Prometheus, which scrapes every replica, also one that is not ready.
apiVersion: v1
kind: Service
metadata:
  name: etcd-sync
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ipFamilyPolicy: {{ .Values.monitor.service.ipFamilyPolicy }}
  selector: {app: etcd-sync}
  ports:
    - {name: http, port: 8080, targetPort: http}
