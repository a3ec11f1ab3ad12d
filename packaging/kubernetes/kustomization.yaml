# Three nodes that find each other by DNS. Write your registry below, at newName, and in these commands:
#
#   docker build -f packaging/Dockerfile -t registry.example.org/swim:0.8.0 .
#   docker push registry.example.org/swim:0.8.0
#   swim keygen --suite aes-256-gcm packaging/kubernetes/cluster.key
#   kubectl apply -k packaging/kubernetes
#
# Over the manifests of 0.2.0 and earlier, which had no volumes, the last command is forbidden. Once, before it, and while
# the nodes go on running:
#
#   kubectl delete statefulset swim --cascade=orphan
#
# When cluster.key changes, the nodes restart one after the other. So give them the new key before, as docs/guides/keys.md says:
#
#   kubectl exec -i swim-0 -- swim keys install /dev/stdin < new.key
#   kubectl exec -i swim-0 -- swim keys use /dev/stdin < new.key
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - service.yaml
  - statefulset.yaml
  - disruptionbudget.yaml
images:
  - name: swim
    newName: registry.example.org/swim
    newTag: "0.8.0"
secretGenerator:
  - name: swim-keys
    files:
      - cluster.key
