# Keeps resources live on a standby that would wait by default. This class does not change the scope's fingerprint.
- resources: [jobs.batch, cronjobs.batch, "*.cluster.x-k8s.io", "*.argoproj.io"]
  class: inert
