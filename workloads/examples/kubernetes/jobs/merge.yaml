# Merges the parts of search.yaml. This Job succeeds only if every part ended and none found a bug.
apiVersion: batch/v1
kind: Job
metadata: { name: splitbrain-merge }
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: { runAsUser: 999, runAsGroup: 999, fsGroup: 999 }
      containers:
        - name: merge
          image: registry.example.org/splitbrain:0.1.0
          command: [sh, -c, splitbrain merge /results/*/ended --out /results/merged]
          volumeMounts: [{ name: results, mountPath: /results }]
      volumes: [{ name: results, persistentVolumeClaim: { claimName: splitbrain-results } }]
