# A cluster that starts up to four GPU workers while jobs wait for them.
apiVersion: covey.io/v1alpha1
kind: CoveyCluster
metadata: {name: elastic}
spec:
  image: registry.example.org/app:1
  resources: {requests: {cpu: 2, memory: 2Gi}}
  voters: {replicas: 1}
  autoscaler: {serviceAccountName: autoscaler}
  workerGroups:
    - {name: gpu, replicas: 0, maxReplicas: 4, gpus: 1, price: 2.5}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: autoscaler}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: autoscaler}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, create, delete]}
  - {apiGroups: [""], resources: [podtemplates], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: autoscaler}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: autoscaler}
subjects: [{kind: ServiceAccount, name: autoscaler}]
