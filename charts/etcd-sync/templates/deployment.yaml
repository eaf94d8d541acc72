apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcd-sync
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync") | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: etcd-sync}
  # During a first sync the leader is not ready, and a new pod must be a candidate before an old leader ends.
  progressDeadlineSeconds: 3600
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      {{- $annotations := dict "checksum/config" (include "etcd-sync.config" . | sha256sum) "kubectl.kubernetes.io/default-container" "etcd-sync" }}
      {{- include "etcd-sync.podMetadata" (dict "root" . "app" "etcd-sync" "values" dict "annotations" $annotations) | nindent 6 }}
    spec:
      serviceAccountName: etcd-sync
      {{- include "etcd-sync.pullSecrets" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      # The leader completes the current transaction and resigns, which takes two seconds at most.
      terminationGracePeriodSeconds: 30
      securityContext:
        {{- include "etcd-sync.podSecurity" . | nindent 8 }}
      containers:
        - name: etcd-sync
          image: {{ include "etcd-sync.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd-sync]
          args: [run, --config=/etc/etcd-sync/config.yaml]
          env:
            {{- include "etcd-sync.environment" . | nindent 12 }}
            # IPv4 and IPv6.
            - {name: ETCD_SYNC_LISTEN, value: "[::]:8080"}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            # A first sync can take longer than the installation's timeout.
            httpGet: {path: "/readyz?copying", port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "etcd-sync.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- include "etcd-sync.mounts" . | nindent 12 }}
      volumes:
        {{- include "etcd-sync.files" (dict "root" . "configMap" "etcd-sync-config" "who" "sync") | nindent 8 }}
      {{- include "etcd-sync.placement" (dict "root" . "app" "etcd-sync" "controlPlane" (include "etcd-sync.needsNode" .)) | nindent 6 }}
