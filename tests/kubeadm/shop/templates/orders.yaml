# Both sites can mount this volume.
apiVersion: v1
kind: PersistentVolume
metadata: {name: orders}
spec:
  storageClassName: shared
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  hostPath: {path: /storage/orders, type: Directory}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: orders}
spec:
  serviceName: orders
  selector:
    matchLabels: {app: orders}
  template:
    metadata:
      labels: {app: orders}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: orders
          image: registry.example.com/busybox:1
          args: [sh, -c, "httpd -h /data; while sleep 0.2; do echo $SITE >>/data/writers; done"]
          env: [{name: SITE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: shared
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Service
metadata: {name: orders}
spec:
  type: NodePort
  selector: {app: orders}
  ports: [{port: 80, nodePort: 30081}]
