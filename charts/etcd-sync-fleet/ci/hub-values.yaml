hub:
  enabled: true
