{{- $storage := .Values.storage -}}
{{- $postgres := include "catalog.postgres" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
spec:
  {{- if $postgres }}
  replicas: {{ $storage.postgres.replicas }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  {{- else }}
  # Only one process may write to a SQLite file.
  replicas: 1
  strategy: {type: Recreate}
  {{- end }}
  selector:
    matchLabels: {app: etcd-sync-catalog}
  template:
    metadata:
      {{- $annotations := dict "checksum/config" (include "catalog.config" . | sha256sum) }}
      {{- include "etcd-sync.podMetadata" (dict "root" . "app" "etcd-sync-catalog" "values" .Values.catalog "annotations" $annotations) | nindent 6 }}
    spec:
      serviceAccountName: etcd-sync-catalog
      {{- include "etcd-sync.pullSecrets" . | nindent 6 }}
      {{- with .Values.catalog.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      securityContext:
        {{- include "etcd-sync.podSecurity" . | nindent 8 }}
      containers:
        - name: etcd-sync-catalog
          image: {{ include "etcd-sync.imageOtherThanCore" (dict "root" . "name" "etcd-sync") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd-sync-catalog]
          args: [run]
          env:
            # A variable, so that commands in `kubectl exec` read the file too.
            - {name: ETCD_SYNC_CONFIG, value: /etc/etcd-sync/config.yaml}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- if not (include "etcd-sync.standbyEndpoints" .) }}
            - name: ETCD_SYNC_STANDBY_ENDPOINTS
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            {{- end }}
            {{- if not $postgres }}
            # SQLite needs temporary files for large sorts, and the root file system is read-only.
            - {name: SQLITE_TMPDIR, value: /var/lib/etcd-sync}
            {{- end }}
          ports:
            - {name: https, containerPort: 8443}
          # A migration of a large database can take minutes.
          startupProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- with .Values.catalog.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            {{- include "etcd-sync.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- include "etcd-sync.mounts" . | nindent 12 }}
            {{- if $postgres }}
            - {name: storage-config, mountPath: /etc/etcd-sync-storage, readOnly: true}
            {{- else }}
            - {name: database, mountPath: /var/lib/etcd-sync}
            {{- end }}
      volumes:
        - name: files
          projected:
            defaultMode: 288 # 0440
            sources:
              - configMap:
                  name: etcd-sync-catalog
                  items: [{key: config.yaml, path: config.yaml}]
              - configMap:
                  name: etcd-sync-rules
                  items: [{key: rules, path: rules}, {key: profiles, path: profiles}]
                  optional: true
              {{- range include "catalog.secretFiles" . | fromYamlArray }}
              {{- include "etcd-sync.source" (dict "secret" .secret "key" .key "path" .flag "optional" .optional) | nindent 14 }}
              {{- end }}
        {{- with .Values.encryption.kmsFolder }}
        - name: kms
          hostPath: {path: {{ quote . }}, type: Directory}
        {{- end }}
        {{- $nodeSelector := deepCopy (.Values.nodeSelector | default dict) }}
        {{- if $postgres }}
        - name: storage-config
          secret:
            secretName: {{ required "storage.postgres.existingSecret is not set: create a Secret with the key storage-config.yaml, and set its name" $storage.postgres.existingSecret | quote }}
            defaultMode: 288 # 0440
        {{- else if eq $storage.type "hostPath" }}
        {{- $_ := set $nodeSelector "kubernetes.io/hostname" (required "storage.hostPath.node is not set: name the node that keeps the database" $storage.hostPath.node) }}
        - name: database
          hostPath: {path: {{ quote $storage.hostPath.path }}, type: Directory}
        {{- else if eq $storage.type "emptyDir" }}
        - name: database
          emptyDir: {}
        {{- else }}
        - name: database
          persistentVolumeClaim: {claimName: {{ $storage.persistentVolumeClaim.existingClaim | default "etcd-sync-catalog" | quote }}}
        {{- end }}
      {{- /* The catalog reaches etcd from the same nodes as the synchronizer. */}}
      {{- $controlPlane := or (eq .Values.standby.certificates "host") (not (include "etcd-sync.standbyEndpoints" .)) .Values.encryption.kmsFolder }}
      {{- $root := dict "Capabilities" .Capabilities "Values" (dict "nodeSelector" $nodeSelector "tolerations" .Values.tolerations) }}
      {{- include "etcd-sync.placement" (dict "root" $root "app" "etcd-sync-catalog" "controlPlane" $controlPlane) | nindent 6 }}
