agent:
  enabled: true
