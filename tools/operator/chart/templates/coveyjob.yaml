{{- if .Values.installCRDs }}
{{ include "covey.crd" "CoveyJob" }}
      additionalPrinterColumns:
        - {name: Phase, type: string, jsonPath: .status.phase}
        - {name: Attempt, type: integer, jsonPath: .status.attempt}
        {{- include "covey.columns" . | nindent 8 }}
      schema:
        openAPIV3Schema:
          description: A covey program that runs to completion, in its own pods or on a CoveyCluster.
          {{- include "covey.root" . | nindent 10 }}
          properties:
            spec:
              type: object
              required: [image, command]
              x-kubernetes-validations:
                {{- include "covey.fixedKey" . | nindent 16 }}
                - rule: "!(has(self.cluster) || has(oldSelf.cluster)) || self == oldSelf"
                  message: a job with a cluster cannot be changed; delete it and create it again
                - rule: "!has(self.cluster) || !(has(self.workerGroups) || has(self.main) || has(self.keySecret))"
                  message: a job with a cluster cannot have workerGroups, main or keySecret
                - rule: "!has(self.cluster) || !has(self.env) || self.env.all(e, !has(e.valueFrom))"
                  message: the cluster stores env in plain text, so valueFrom is refused; use --secret in submitArgs
                - rule: "!has(self.cluster) || self.replicas < 1024"
                  message: a job with a cluster has at most 1023 replicas
                - rule: "has(self.cluster) || !has(self.submitArgs)"
                  message: submitArgs needs a cluster
              properties:
                {{- include "covey.spec" false | nindent 16 }}
                command: {type: array, minItems: 1, maxItems: 1024, items: {type: string}, description: The program and its arguments.}
                replicas: {type: integer, minimum: 0, maximum: 10000, default: 0, description: Workers in addition to the main peer.}
                restarts: {type: integer, minimum: 0, maximum: 1000, default: 0, description: Restarts after the program has failed.}
                requeues: {type: integer, minimum: 0, maximum: 1000, default: 100, description: Restarts after the main pod was lost.}
                cluster: {type: string, maxLength: 40, pattern: '^[a-z][-a-z0-9]*$', description: The CoveyCluster to submit the job to.}
                submitArgs: {{ include "covey.strings" . }}
                main:
                  type: object
                  properties:
                    {{- include "covey.pod" . | nindent 20 }}
            status:
              type: object
              properties:
                {{- include "covey.status" . | nindent 16 }}
                phase: {type: string, enum: [Pending, Running, Succeeded, Failed]}
                jobId: {type: string, description: The value of COVEY_JOB_ID.}
                attempt: {type: integer}
                revision: {type: string, description: The hash of the spec that this attempt runs.}
                restarts: {type: integer}
                requeues: {type: integer}
                exitCode: {type: integer}
{{- end }}
