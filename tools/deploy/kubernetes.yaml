# Peers that serve, as a StatefulSet with a headless service, and a job whose main peer finds them there.
#
#   peerd keygen cluster.key && kubectl create secret generic covey --from-file=cluster.key
#   kubectl apply -f kubernetes.yaml
#   kubectl logs -f job/covey-main
#
# Yours to set: the image; /app, the program in it, which is named twice; replicas and COVEY_PEERS; resources. The image has a shell.
#
# Tested: the commands and addresses ran outside of Kubernetes. No pod has run.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Service
    metadata: {name: covey}
    spec:
      clusterIP: None                   # headless: the name stands for the addresses of all peers
      publishNotReadyAddresses: true    # for the first ones to find each other
      selector: {app: covey}
      ports:
        - {name: links, port: 7400, protocol: TCP}
        - {name: gossip, port: 7400, protocol: UDP}

  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: covey}
    spec:
      serviceName: covey
      replicas: 4
      podManagementPolicy: Parallel
      selector: {matchLabels: {app: covey}}
      template:
        metadata: {labels: {app: covey}}
        spec: &pod
          terminationGracePeriodSeconds: 90    # in which a peer hands over what others need
          securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
          containers:
            - &peer
              name: peer
              image: registry.example.org/app:1
              # Who serves ends with each job. Kubernetes would start it anew, but after some such ends only minutes later.
              command: [sh, -c, "trap 'kill $p; wait $p; exit' TERM; while /app --covey-serve & p=$!; wait $p; do :; done"]
              env:
                - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
                - {name: COVEY_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                - {name: COVEY_BIND, value: "[$(POD_IP)]:7400"}    # IPv6 needs the brackets, and IPv4 allows them
                - {name: COVEY_THREADS, valueFrom: {resourceFieldRef: {resource: requests.cpu}}}
                - {name: COVEY_PEERS, value: "5"}                  # replicas + 1: the main peer waits for all
                - {name: COVEY_JOIN, value: "covey:7400"}
                - {name: COVEY_KEY_FILE, value: /key/cluster.key}
              resources: {requests: {cpu: "2", memory: 2Gi}, limits: {memory: 2Gi}}
              volumeMounts: [{name: key, mountPath: /key, readOnly: true}]
          volumes:
            - {name: key, secret: {secretName: covey, defaultMode: 0440}}

  - apiVersion: batch/v1
    kind: Job
    metadata: {name: covey-main}
    spec:
      backoffLimit: 0
      template:
        spec:
          <<: *pod
          restartPolicy: Never
          containers:
            - <<: *peer
              command: [/app]
