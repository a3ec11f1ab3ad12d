apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: swim
  labels: { app: swim }
spec:
  serviceName: swim
  replicas: 3
  # All at once: none waits for another to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: swim }
  template:
    metadata:
      labels: { app: swim }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7980" }
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      # As the profile "restricted" demands. On OpenShift, leave out the three numbers: it assigns others.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      # One host that fails takes one node.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: swim } }
      containers:
        - name: swim
          # kustomization.yaml says where it is.
          image: swim
          imagePullPolicy: IfNotPresent
          args: [run]
          env:
            - name: SWIM_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Those with DEFAULT in their name count after a file of settings that SWIM_CONFIG names.
            - { name: SWIM_DEFAULT_DISCOVER, value: swim }
            - { name: SWIM_DEFAULT_PRESET, value: lan }
            - { name: SWIM_DEFAULT_KEY_FILE, value: /etc/swim/cluster.key }
            # Both families: a pod may have IPv6 alone.
            - { name: SWIM_DEFAULT_BIND, value: "[::]:7946" }
            # So bans, and keys that commands changed, outlive the end of all pods.
            - { name: SWIM_DEFAULT_STATE, value: /var/lib/swim/state }
            # Commands such as `swim members` reach the node in a folder of its user, which it makes there.
            - { name: XDG_RUNTIME_DIR, value: /run/swim }
            # Whoever reaches a pod sees the page and the metrics.
            - { name: SWIM_DEFAULT_HTTP, value: "[::]:7980" }
          ports:
            - { name: swim-tcp, containerPort: 7946, protocol: TCP }
            - { name: swim-udp, containerPort: 7946, protocol: UDP }
            - { name: http, containerPort: 7980 }
          livenessProbe:
            httpGet: { path: /health, port: http }
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 5
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: keys, mountPath: /etc/swim, readOnly: true }
            - { name: run, mountPath: /run/swim }
            - { name: state, mountPath: /var/lib/swim }
      volumes:
        - name: keys
          secret: { secretName: swim-keys, defaultMode: 0440 }
        - name: run
          emptyDir: {}
  # Kubernetes never changes these claims, so later releases keep them. For a cluster without a default StorageClass, apply
  # packaging/kubernetes-without-storage.
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 64Mi } }
