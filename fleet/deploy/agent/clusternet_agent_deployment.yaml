# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd-sync-agent
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
spec:
  podSelector:
    matchLabels: {app: etcd-sync-agent}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: 8080}]
  # Other clusters can have any address and port.
  egress: [{}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd-sync-agent
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: etcd-sync-agent}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcd-sync-agent
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
spec:
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: etcd-sync-agent}
  template:
    metadata:
      labels:
        app: etcd-sync-agent
        app.kubernetes.io/name: etcd-sync
        app.kubernetes.io/instance: etcd-sync-fleet
        app.kubernetes.io/component: etcd-sync-agent
        app.kubernetes.io/version: "0.8.0"
    spec:
      serviceAccountName: etcd-sync-agent
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: etcd-sync-agent
          image: "etcd-sync-fleet:0.8.0"
          imagePullPolicy: IfNotPresent
          command: [/usr/local/bin/etcd-sync-agent]
          args:
            - "--cluster-sync-mode=Pull"
            - "--feature-gates=SocketConnection=true"
            - "--leader-elect-resource-namespace=clusternet-system"
          env:
            - {name: ETCD_SYNC_LISTEN, value: "[::]:8080"}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 768Mi
            requests:
              cpu: 20m
              memory: 32Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        # Helm's files include credentials, so they stay in memory.
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
      tolerations:
        - key: node-role.kubernetes.io/control-plane
          operator: Exists
        - key: node-role.kubernetes.io/master
          operator: Exists
        - key: node-role.kubernetes.io/etcd
          operator: Exists
        - key: CriticalAddonsOnly
          operator: Exists
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: etcd-sync-agent}
      enableServiceLinks: false
