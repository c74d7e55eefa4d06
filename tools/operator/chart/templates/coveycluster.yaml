{{- if .Values.installCRDs }}
{{ include "covey.crd" "CoveyCluster" }}
      additionalPrinterColumns:
        - {name: Workers, type: integer, jsonPath: .status.readyReplicas}
        {{- include "covey.columns" . | nindent 8 }}
      schema:
        openAPIV3Schema:
          description: A set of peerd daemons that queue and run submitted jobs.
          {{- include "covey.root" . | nindent 10 }}
            - rule: "!has(self.spec.autoscaler) || size(self.metadata.name) <= 34"
              message: the name of a cluster with an autoscaler must have at most 34 characters
          properties:
            spec:
              type: object
              required: [image]
              x-kubernetes-validations:
                {{- include "covey.fixedKey" . | nindent 16 }}
                - rule: "has(self.autoscaler) || !has(self.workerGroups) || self.workerGroups.all(g, !has(g.maxReplicas))"
                  message: maxReplicas needs autoscaler.serviceAccountName
              properties:
                {{- include "covey.spec" true | nindent 16 }}
                replicas: {type: integer, minimum: 0, maximum: 10000, default: 0, description: Pods of the group "workers".}
                storage: {type: string, minLength: 1, description: Where jobs keep durable data; an s3:// URL or a shared directory.}
                args: {{ include "covey.strings" . }}
                autoscaler:
                  type: object
                  required: [serviceAccountName]
                  properties:
                    serviceAccountName: {type: string, minLength: 1}
                    idleSeconds: {type: integer, minimum: 1, maximum: 86400, description: How long an idle pod is kept.}
                voters:
                  type: object
                  description: The daemons that keep the records of jobs.
                  default: {}
                  properties:
                    {{- include "covey.pod" . | nindent 20 }}
                    replicas:
                      type: integer
                      enum: [1, 3]
                      default: 3
                      x-kubernetes-validations: [{rule: self >= oldSelf, message: the number of voters cannot be reduced}]
                    runJobs: {type: boolean, description: False leaves submitted jobs to the workers.}
                    deleteVolumes: {type: boolean, description: True deletes the volumes of the voters with the cluster.}
                    volume:
                      type: object
                      default: {}
                      x-kubernetes-validations: [{rule: self == oldSelf, message: the volume of the voters cannot be changed}]
                      properties:
                        size: {type: string, maxLength: 16, pattern: '^[1-9][0-9]*[MGT]i?$', default: 10Gi}
                        storageClassName: {type: string, maxLength: 253}
            status:
              type: object
              properties:
                {{- include "covey.status" . | nindent 16 }}
{{- end }}
