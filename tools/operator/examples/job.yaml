# Counts primes on a main peer and two workers.
apiVersion: covey.io/v1alpha1
kind: CoveyJob
metadata: {name: primes}
spec:
  image: registry.example.org/app:1
  command: [primes, "20000000"]
  replicas: 2
  resources: {requests: {cpu: 1, memory: 1Gi}}
