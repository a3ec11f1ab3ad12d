# Any program, with a node beside it. The node publishes the program's service, and the program can run commands such as
# `/opt/swim/swim state get mode` and `/opt/swim/swim lock nightly -- ./job`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels: { app: web }
spec:
  replicas: 2
  # An old pod stops only once the node has checked the new program, and a proxy has fetched that result: Traefik needs up to 5 s.
  minReadySeconds: 10
  strategy:
    rollingUpdate: { maxUnavailable: 0 }
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      enableServiceLinks: false
      # Both containers run as one user, because only the user of a node can open its socket.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        # The program `swim` is static, so its copy runs in any image.
        - name: copy-swim
          image: swim
          command: [cp, /usr/bin/swim, /opt/swim/swim]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: program, mountPath: /opt/swim }
        - name: swim
          image: swim
          # This makes it a sidecar: it starts before the program and stops after it, so a lock outlasts its command.
          restartPolicy: Always
          args: [run]
          env:
            - name: SWIM_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: SWIM_DEFAULT_DISCOVER, value: swim }
            - { name: SWIM_DEFAULT_PRESET, value: lan }
            - { name: SWIM_DEFAULT_KEY_FILE, value: /etc/swim/cluster.key }
            - { name: SWIM_DEFAULT_BIND, value: "[::]:7946" }
            - { name: SWIM_DEFAULT_HTTP, value: "[::]:7980" }
            - { name: SWIM_DEFAULT_LOCK_VOTERS, value: "swim-0,swim-1,swim-2" }
            - { name: SWIM_DEFAULT_SERVICE, value: "web:8080=tcp://localhost:8080" }
            # The first check fails, because the node starts before the program. The default would repeat it only after 10 s.
            - { name: SWIM_DEFAULT_CHECK_INTERVAL, value: 2s }
            # It lasts as long as the pod, and so does the node's name.
            - { name: SWIM_DEFAULT_STATE, value: /run/swim/state }
            - { name: XDG_RUNTIME_DIR, value: /run/swim }
          ports:
            - { name: swim-tcp, containerPort: 7946, protocol: TCP }
            - { name: swim-udp, containerPort: 7946, protocol: UDP }
            - { name: swim-http, containerPort: 7980 }
          # Not /ready: the program starts also while no voter runs.
          startupProbe:
            httpGet: { path: /health, port: swim-http }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /health, port: swim-http }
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
      containers:
        - name: web
          image: registry.example.org/web
          env:
            # Commands find the node's socket there.
            - { name: XDG_RUNTIME_DIR, value: /run/swim }
          ports:
            - { name: http, containerPort: 8080 }
          # The same check as that of the node. Without it, the pod would be ready before the program listens.
          readinessProbe:
            tcpSocket: { port: http }
            periodSeconds: 2
          # Proxies must drop this pod before its program stops, or their requests fail until their next poll. Needs a shell.
          lifecycle:
            preStop:
              exec: { command: [sh, -c, "/opt/swim/swim maintenance 1m stopping; sleep 7"] }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: program, mountPath: /opt/swim, readOnly: true }
            - { name: run, mountPath: /run/swim }
      volumes:
        - name: keys
          secret: { secretName: swim-keys, defaultMode: 0440 }
        - name: program
          emptyDir: {}
        - name: run
          emptyDir: {}
