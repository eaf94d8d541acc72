{{- /* The platform rotates the encryption key weekly. The pods need a new key at once, not at the next daily renewal. */}}
{{- if and (include "etcd-sync.encryptionFromHost" .) .Values.standby.renew }}
{{- $labels := include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-encryption") }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-encryption
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-encryption
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "etcd-sync.encryptionSecret" . }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-encryption
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: etcd-sync-encryption}
subjects: [{kind: ServiceAccount, name: etcd-sync-encryption, namespace: {{ .Release.Namespace }}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcd-sync-encryption
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {app: etcd-sync-encryption}
  # Recreate would wait forever for a pod that stays Terminating on a dead node.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      {{- include "etcd-sync.podMetadata" (dict "root" . "app" "etcd-sync-encryption" "values" .Values.encryption) | nindent 6 }}
    spec:
      serviceAccountName: etcd-sync-encryption
      {{- include "etcd-sync.pullSecrets" . | nindent 6 }}
      # The file belongs to root, mode 0600.
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: follow
          image: {{ include "etcd-sync.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd-sync]
          args:
            - bootstrap
            - --follow
            - --config=/etc/etcd-sync/config.yaml
            - --encryption-config=/host/encryption/{{ base .Values.encryption.hostFile }}
            - --encryption-secret={{ include "etcd-sync.encryptionSecret" . }}
          env:
            {{- include "etcd-sync.environment" . | nindent 12 }}
          resources:
            {{- toYaml (.Values.encryption.resources | default dict) | nindent 12 }}
          securityContext:
            {{- include "etcd-sync.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/etcd-sync, readOnly: true}
            - {name: host-encryption, mountPath: /host/encryption, readOnly: true}
      volumes:
        - name: config
          configMap: {name: etcd-sync-config, items: [{key: config.yaml, path: config.yaml}]}
        # Mount the directory, because a mounted file would keep its old content when it is replaced.
        - name: host-encryption
          hostPath: {path: {{ dir .Values.encryption.hostFile | quote }}, type: Directory}
      {{- include "etcd-sync.placement" (dict "root" . "app" "etcd-sync-encryption" "controlPlane" "true") | nindent 6 }}
{{- end }}
