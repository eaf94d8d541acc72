{{- $scheme := ternary "HTTPS" "HTTP" (not (empty .Values.monitor.tlsSecret)) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcd-sync-monitor
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-monitor") | nindent 4 }}
spec:
  # One replica, because the monitor keeps its latest results in memory.
  replicas: 1
  selector:
    matchLabels: {app: etcd-sync-monitor}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      {{- $annotations := dict "checksum/config" (include "etcd-sync.config" . | sha256sum) }}
      {{- include "etcd-sync.podMetadata" (dict "root" . "app" "etcd-sync-monitor" "values" .Values.monitor "annotations" $annotations) | nindent 6 }}
    spec:
      serviceAccountName: etcd-sync-monitor
      automountServiceAccountToken: false
      {{- include "etcd-sync.pullSecrets" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      securityContext:
        {{- include "etcd-sync.podSecurity" . | nindent 8 }}
      containers:
        - name: etcd-sync-monitor
          image: {{ include "etcd-sync.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd-sync-monitor]
          args: [--config=/etc/etcd-sync/config.yaml]
          env:
            {{- include "etcd-sync.environment" . | nindent 12 }}
            - {name: ETCD_SYNC_LISTEN, value: "[::]:8081"}
            - name: ETCD_SYNC_ALLOWED_HOST
              value: {{ prepend (.Values.monitor.allowedHosts | default list) (printf "etcd-sync-monitor.%s" .Release.Namespace) | join "," | quote }}
            {{- if .Values.monitor.tlsSecret }}
            - {name: ETCD_SYNC_TLS_CERT, value: /etc/etcd-sync/monitor-tls/tls.crt}
            - {name: ETCD_SYNC_TLS_KEY, value: /etc/etcd-sync/monitor-tls/tls.key}
            {{- end }}
            {{- range $side := list "primary" "standby" }}
            {{- $own := get $.Values.monitor $side }}
            {{- if and $own.passwordSecret (not $own.user) }}{{ fail (printf "monitor.%s.user is not set: monitor.%s.passwordSecret needs the name of the user" $side $side) }}{{ end }}
            {{- with eq $side "primary" | ternary $own.clientSecret $own.secret }}
            # Separate credentials for the monitor, even if the synchronizer has none. Variables override the file.
            {{- $folder := eq $side "primary" | ternary "primary-client" "standby" }}
            - {name: ETCD_SYNC_{{ upper $side }}_CERT, value: /etc/etcd-sync/{{ $folder }}/tls.crt}
            - {name: ETCD_SYNC_{{ upper $side }}_KEY, value: /etc/etcd-sync/{{ $folder }}/tls.key}
            {{- if eq $side "standby" }}
            - {name: ETCD_SYNC_STANDBY_CACERT, value: /etc/etcd-sync/standby/ca.crt}
            {{- end }}
            {{- end }}
            {{- with $own.user }}
            {{- if not $own.passwordSecret }}{{ fail (printf "monitor.%s.passwordSecret is not set: monitor.%s.user needs the Secret with its password" $side $side) }}{{ end }}
            - {name: ETCD_SYNC_{{ upper $side }}_USER, value: {{ quote . }}}
            - {name: ETCD_SYNC_{{ upper $side }}_PASSWORD_FILE, value: /etc/etcd-sync/{{ $side }}-user/password}
            {{- end }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8081}
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.monitor.resources | nindent 12 }}
          securityContext:
            {{- include "etcd-sync.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- include "etcd-sync.mounts" . | nindent 12 }}
      volumes:
        {{- include "etcd-sync.files" (dict "root" . "configMap" "etcd-sync-config" "who" "monitor") | nindent 8 }}
      {{- include "etcd-sync.placement" (dict "root" . "app" "etcd-sync-monitor" "controlPlane" (include "etcd-sync.needsNode" .)) | nindent 6 }}
