# Daemons that queue and run submitted jobs: three voters, one worker, and a worker with two GPUs.
apiVersion: covey.io/v1alpha1
kind: CoveyCluster
metadata: {name: shared}
spec:
  image: registry.example.org/app:1
  replicas: 1
  resources: {requests: {cpu: 2, memory: 2Gi}}
  workerGroups:
    - {name: gpu, replicas: 1, gpus: 2}
