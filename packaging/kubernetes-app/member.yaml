# A program that links the library, so each pod is a member itself. It reads its settings from the variables below, and must
# leave the cluster at SIGTERM. docs/guides/containers.md has such a program.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
  labels: { app: worker }
spec:
  replicas: 2
  # A pod without a probe is ready at once. This gives a new program time to join and serve before an old one stops.
  minReadySeconds: 10
  selector:
    matchLabels: { app: worker }
  template:
    metadata:
      labels: { app: worker }
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: worker
          image: registry.example.org/worker
          env:
            # The name of a pod is random, and so unique in the cluster.
            - name: MEMBER_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # The headless Service of the voters.
            - { name: MEMBER_JOIN, value: swim }
            # While the key changes, this has two paths with a comma between them.
            - { name: MEMBER_KEY_FILE, value: /etc/swim/cluster.key }
            - { name: MEMBER_LOCK_VOTERS, value: "swim-0,swim-1,swim-2" }
          ports:
            - { name: swim-tcp, containerPort: 7946, protocol: TCP }
            - { name: swim-udp, containerPort: 7946, protocol: UDP }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: keys, mountPath: /etc/swim, readOnly: true }
      volumes:
        - name: keys
          secret: { secretName: swim-keys, defaultMode: 0440 }
