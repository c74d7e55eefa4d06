# Required: the image that the target "operator" of the Dockerfile builds.
image: ""
imagePullSecrets: []
# Further replicas stand by.
replicas: 1
# Limits the operator and its permissions to one namespace. Empty: all namespaces.
watchNamespace: ""
# Turn this off for a second release in the same cluster.
installCRDs: true
resources:
  requests: {cpu: 50m, memory: 64Mi}
nodeSelector: {}
tolerations: []
