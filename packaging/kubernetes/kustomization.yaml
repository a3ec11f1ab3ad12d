# Three nodes that find each other by DNS. Write your registry below, at newName, and in these commands:
#
#   docker build -f packaging/Dockerfile -t registry.example.org/swim:0.11.0 .
#   docker push registry.example.org/swim:0.11.0
#   swim keygen packaging/kubernetes/cluster.key
#   kubectl apply -k packaging/kubernetes
#
# Do not simply replace cluster.key: new pods could not talk to the old ones. docs/guides/keys.md has the three rollouts.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - service.yaml
  - statefulset.yaml
  - disruptionbudget.yaml
images:
  - name: swim
    newName: registry.example.org/swim
    newTag: "0.11.0"
secretGenerator:
  - name: swim-keys
    files:
      - cluster.key
