apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aescbc: {keys: [{name: key1, secret: dGVzdC1vbmx5LWtleS1mb3ItYWVzY2JjLS0zMmJ5dGU=}]}
- resources: [configmaps]
  providers:
  - aesgcm: {keys: [{name: key1, secret: dGVzdC1vbmx5LWFlc2djbQ==}, {name: old, secret: dGVzdC1vbmx5LW9sZC1rZXktLTI0Ynl0}]}
  - identity: {}
- resources: ['*.apps']
  providers:
  - secretbox: {keys: [{name: box, secret: dGVzdC1vbmx5LWtleS1mb3Itc2VjcmV0Ym94LTMyYnk=}]}
  - identity: {}
- resources: [widgets.example.com]
  providers:
  - aescbc: {keys: [{name: other, secret: dGVzdC1vbmx5LWFlc2NiYw==}]}
- resources: ["serviceaccounts"]
  providers:
  - kms: {apiVersion: v2, name: test, endpoint: 'unix:///run/kms.sock', timeout: 10s}
  - identity: {}
