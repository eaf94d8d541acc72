apiVersion: v1
kind: Namespace
metadata:
  name: foo
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: my-nginx
  namespace: foo
spec:
  replicas: 2
  selector:
    matchLabels: {app: my-nginx}
  template:
    metadata:
      labels: {app: my-nginx}
    spec:
      containers:
        - name: nginx
          image: nginx:1.28
          ports:
            - {name: http, containerPort: 80}
---
apiVersion: v1
kind: Service
metadata:
  name: my-nginx-svc
  namespace: foo
spec:
  selector: {app: my-nginx}
  ports:
    - {name: http, port: 80, targetPort: http}
