apiVersion: v1
kind: Secret
metadata: {name: page}
stringData: {index.html: Welcome}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: registry.example.com/busybox:1
          args: [httpd, -f, -h, /page]
          volumeMounts: [{name: page, mountPath: /page}]
      volumes: [{name: page, secret: {secretName: page}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  selector: {app: web}
  # The port is that of the injected sidecar.
  ports: [{port: 80, targetPort: 8080, nodePort: 30080}]
