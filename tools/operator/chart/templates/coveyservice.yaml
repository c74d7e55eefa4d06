{{- if .Values.installCRDs }}
{{ include "covey.crd" "CoveyService" }}
      additionalPrinterColumns:
        - {name: Serving, type: integer, jsonPath: .status.readyReplicas}
        - {name: Updated, type: integer, jsonPath: .status.updatedReplicas}
        {{- include "covey.columns" . | nindent 8 }}
      schema:
        openAPIV3Schema:
          description: Replicas of a covey program that serves HTTP, behind a Service.
          {{- include "covey.root" . | nindent 10 }}
          properties:
            spec:
              type: object
              required: [image, command]
              x-kubernetes-validations:
                {{- include "covey.fixedKey" . | nindent 16 }}
                - {rule: self.maxSurge + self.maxUnavailable > 0, message: maxSurge and maxUnavailable cannot both be 0}
                - {rule: self.port != 7400, message: port 7400 is used by the mesh}
              properties:
                {{- include "covey.spec" false | nindent 16 }}
                command: {type: array, minItems: 1, maxItems: 1024, items: {type: string}, description: The program and its arguments.}
                replicas: {type: integer, minimum: 0, maximum: 256, default: 1, description: Main peers. Each has its own worker groups.}
                maxSurge: {type: integer, minimum: 0, maximum: 256, default: 1}
                maxUnavailable: {type: integer, minimum: 0, maximum: 256, default: 0}
                port: {type: integer, minimum: 1, maximum: 65535, default: 8000, description: The HTTP port of the pods and the Service.}
                serviceType: {type: string, enum: [ClusterIP, NodePort, LoadBalancer], default: ClusterIP}
                authentication: {type: string, enum: [Token, None], default: Token, description: Token sets COVEY_HTTP_TOKEN.}
                tlsProxy: {type: boolean, description: An ingress or a service mesh encrypts the token. Otherwise the program must serve HTTPS.}
                readinessPath: {type: string, pattern: '^/', description: Without it a main pod is ready once it listens.}
                livenessPath: {type: string, pattern: '^/'}
                main:
                  type: object
                  properties:
                    {{- include "covey.pod" . | nindent 20 }}
            status:
              type: object
              properties:
                {{- include "covey.status" . | nindent 16 }}
                updatedReplicas: {type: integer}
{{- end }}
