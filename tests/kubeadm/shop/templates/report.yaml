apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: report
              image: registry.example.com/busybox:1
              args: [sh, -c, "echo $SITE >>/storage/reports"]
              env: [{name: SITE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
              volumeMounts: [{name: storage, mountPath: /storage}]
          volumes: [{name: storage, hostPath: {path: /storage}}]
