# The fields that Kubernetes cannot change in a StatefulSet that was made from packaging/kubernetes.
spec:
  serviceName: swim
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: swim }
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 64Mi } }
