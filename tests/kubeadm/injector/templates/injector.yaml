# A webhook that fails open, and needs five seconds to start. Its sidecar serves the shop's page.
{{- $certificate := genSelfSignedCert "injector" nil (list "injector.injector.svc") 30 }}
apiVersion: v1
kind: Secret
metadata: {name: tls}
data: {tls.crt: {{ b64enc $certificate.Cert }}, tls.key: {{ b64enc $certificate.Key }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: injector}
spec:
  selector:
    matchLabels: {app: injector}
  template:
    metadata:
      labels: {app: injector}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: injector
          image: registry.example.com/busybox:1
          command: [/injector, -delay=5s, -sidecar]
          args:
            - >-
              {"name": "sidecar", "image": "registry.example.com/busybox:1", "args": ["httpd", "-f", "-p", "8080", "-h", "/page"],
              "volumeMounts": [{"name": "page", "mountPath": "/page"}]}
          readinessProbe: {tcpSocket: {port: 8443}, periodSeconds: 1}
          volumeMounts: [{name: program, mountPath: /injector}, {name: tls, mountPath: /tls}]
      volumes:
        - {name: program, hostPath: {path: /usr/bin/injector, type: File}}
        - {name: tls, secret: {secretName: tls}}
---
apiVersion: v1
kind: Service
metadata: {name: injector}
spec:
  selector: {app: injector}
  ports: [{port: 443, targetPort: 8443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: injector}
webhooks:
  - name: injector.example.com
    failurePolicy: Ignore
    sideEffects: None
    admissionReviewVersions: [v1]
    objectSelector: {matchLabels: {app: web}}
    rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [pods]}]
    clientConfig:
      service: {namespace: injector, name: injector}
      caBundle: {{ b64enc $certificate.Cert }}
