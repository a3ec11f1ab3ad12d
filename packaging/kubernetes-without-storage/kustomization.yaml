# The same nodes without volumes, for clusters without a default StorageClass, where pods would wait for their claims:
#
#   kubectl apply -k packaging/kubernetes-without-storage
#
# Kubernetes forbids that change of an existing StatefulSet. So if its pods are pending, first run:
#
#   kubectl delete statefulset swim
#
# Flags, bans, and keys that commands changed, are lost when all pods end at the same time.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
patches:
  - target: { kind: StatefulSet, name: swim }
    patch: |-
      - op: remove
        path: /spec/volumeClaimTemplates
      - op: add
        path: /spec/template/spec/volumes/-
        value: { name: state, emptyDir: {} }
