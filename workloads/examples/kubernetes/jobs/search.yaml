# A search in three pods. Each runs its own clusters, and keeps its results on a shared volume.
# Set the image and the search, and apply merge.yaml once this Job has ended.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: splitbrain-results }
spec: { accessModes: [ReadWriteMany], resources: { requests: { storage: 1Gi } } }
---
apiVersion: batch/v1
kind: Job
metadata: { name: splitbrain-search }
spec:
  completionMode: Indexed
  completions: 3
  parallelism: 3
  backoffLimitPerIndex: 5
  # Two pods must never write to one part's directory.
  podReplacementPolicy: Failed
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: { runAsUser: 999, runAsGroup: 999, fsGroup: 999 }
      containers:
        - name: part
          # The release image, plus your store.
          image: registry.example.org/splitbrain:0.1.0
          env: [{ name: SEARCH, value: store --seed 7 --budget 1h --waive machine }]
          command:
            - sh
            - -c
            - |
              part=$((JOB_COMPLETION_INDEX + 1))
              mkdir -p /results/$part && cd /results/$part || exit
              [ ! -e runs/latest ] || resume="--resume runs/latest"
              splitbrain explore $SEARCH --part $part/3 $resume &
              trap 'kill $!; wait; exit 143' TERM
              wait $!
              # Any verdict ends the part. Only parts that have ended are merged.
              case $? in 0 | 1 | 3) ln -sfn runs/latest ended ;; *) exit 1 ;; esac
          resources: { requests: { cpu: "2", memory: 2Gi } }
          volumeMounts: [{ name: results, mountPath: /results }]
      volumes: [{ name: results, persistentVolumeClaim: { claimName: splitbrain-results } }]
