# Two replicas of an HTTP server, each with a worker, behind the Service "shop".
apiVersion: covey.io/v1alpha1
kind: CoveyService
metadata: {name: shop}
spec:
  image: registry.example.org/app:1
  command: [shop, "0.0.0.0:$(PORT)"]
  tlsProxy: true  # an ingress or a service mesh encrypts the clients' token; otherwise the program must serve HTTPS
  replicas: 2
  resources: {requests: {cpu: 1, memory: 1Gi}}
  workerGroups:
    - {name: models, replicas: 1}
