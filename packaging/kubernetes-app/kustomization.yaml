# An application with locks: the three nodes of ../kubernetes as its voters, and two ways for its own pods to be members.
# Keep the Deployment that fits your program, and write its image there. Then, after the steps in ../kubernetes/kustomization.yaml:
#
#   kubectl apply -k packaging/kubernetes-app
#
# The pod of the sidecar needs Kubernetes 1.29.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
  - member.yaml
  - sidecar.yaml
images:
  - name: swim
    newName: registry.example.org/swim
    newTag: "0.11.0"
patches:
  # Voters need stable names and a volume, which the pods of a Deployment do not have.
  - target: { kind: StatefulSet, name: swim }
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: { name: SWIM_DEFAULT_LOCK_VOTERS, value: "swim-0,swim-1,swim-2" }
