# See ../kubernetes.md for the prerequisites.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# The namespace is also part of the nodes' names, in node.properties and in both StatefulSets.
namespace: millrace
# Add external.yaml for clients outside the Kubernetes cluster.
resources: [services.yaml, controllers.yaml, brokers.yaml]
images:
  - { name: millrace, newName: registry.example.com/millrace, newTag: 0.9.0 }
configMapGenerator:
  - name: files
    files: [node.properties, operator.properties, prepare-volume.sh, wait-until-safe.sh]
