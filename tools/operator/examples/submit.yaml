# Submits a job to the cluster of cluster.yaml, where it waits for a GPU.
apiVersion: covey.io/v1alpha1
kind: CoveyJob
metadata: {name: queued}
spec:
  cluster: shared
  image: registry.example.org/app:1
  command: [primes, "20000000"]
  gpus: 1
