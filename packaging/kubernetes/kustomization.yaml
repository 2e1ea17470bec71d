# Use this as the base of your own kustomization, which sets the image. See docs/start/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - mirrormq.yaml
