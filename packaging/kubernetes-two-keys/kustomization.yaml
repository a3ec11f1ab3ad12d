# The same pods while the key changes: they seal with ../kubernetes/cluster.key, and also accept second.key of this folder.
# docs/guides/keys.md has the three rounds.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  # The folder that you have deployed.
  - ../kubernetes-app
secretGenerator:
  - name: swim-keys
    behavior: merge
    files:
      - second.key
# Each workload that is a member needs a patch, or round 2 cuts it off. Delete the patch of a Deployment that you do not have.
# None has a `target`, because a wrong name would then be skipped in silence.
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: { name: swim }
      spec:
        template:
          spec:
            containers:
              - name: swim
                env:
                  - { name: SWIM_DEFAULT_KEY_FILE, value: "/etc/swim/cluster.key,/etc/swim/second.key" }
  - patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata: { name: worker }
      spec:
        template:
          spec:
            containers:
              - name: worker
                env:
                  - { name: MEMBER_KEY_FILE, value: "/etc/swim/cluster.key,/etc/swim/second.key" }
  - patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata: { name: web }
      spec:
        template:
          spec:
            initContainers:
              # Named, so that it stays the first one.
              - name: copy-swim
              - name: swim
                env:
                  - { name: SWIM_DEFAULT_KEY_FILE, value: "/etc/swim/cluster.key,/etc/swim/second.key" }
