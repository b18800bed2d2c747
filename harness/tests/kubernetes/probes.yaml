# The nodes of ../probes/compare.py. The kubelets must see its working directory, which replaces DIRECTORY.
apiVersion: v1
kind: Service
metadata: { name: probes }
spec: { clusterIP: None, publishNotReadyAddresses: true, selector: { app: probes } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: probe }
spec:
  serviceName: probes
  replicas: 9
  ordinals: { start: 1 }
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: probes } }
  template:
    metadata: { labels: { app: probes } }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: probe
          image: lab/patroni:1
          env: [{ name: PYTHONHOME, value: /usr }]
          command:
            - sh
            - -c
            - |
              others=$(seq 2 9 | sed 's/.*/n&=probe-&.probes:7000/' | paste -sd,)
              exec python3 /shared/node.py "n${HOSTNAME#*-}" /shared 0.0.0.0:80 0.0.0.0:7000 "$others"
          volumeMounts: [{ name: shared, mountPath: /shared }]
      volumes: [{ name: shared, hostPath: { path: DIRECTORY, type: Directory } }]
