{{/* The parts that the three CustomResourceDefinitions share. */}}

{{- define "covey.crd" -}}
{{- $singular := lower . -}}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ $singular }}s.covey.io
  annotations: {helm.sh/resource-policy: keep}
spec:
  group: covey.io
  scope: Namespaced
  names: {kind: {{ . }}, singular: {{ $singular }}, plural: {{ $singular }}s, categories: [covey]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath: .status.selector}
{{- end }}

{{- define "covey.root" -}}
type: object
required: [spec]
x-kubernetes-validations:
  - rule: "self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')"
    message: the name must have at most 40 lowercase letters, digits and hyphens, and begin with a letter
{{- end }}

{{- define "covey.columns" -}}
- {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
- {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
- {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
{{- end }}

{{- define "covey.quantity" -}}
{x-kubernetes-int-or-string: true, pattern: '^[0-9]{1,15}(\.[0-9]{1,9})?(m|k|[MGTP]|[KMGTP]i)?$', minimum: 0}
{{- end }}

{{- define "covey.strings" -}}
{type: array, maxItems: 1024, items: {type: string}}
{{- end }}

{{- define "covey.pod" -}}
gpus: {type: integer, minimum: 0, maximum: 1024, description: GPUs of each pod. Worker groups and voters do not inherit it.}
gpuResource: {type: string, minLength: 1, description: The resource that GPUs are requested as. The default is nvidia.com/gpu.}
resources:
  type: object
  properties:
    requests: {type: object, additionalProperties: {{ include "covey.quantity" . }}}
    limits: {type: object, additionalProperties: {{ include "covey.quantity" . }}}
env:
  type: array
  maxItems: 256
  x-kubernetes-list-type: map
  x-kubernetes-list-map-keys: [name]
  items:
    type: object
    required: [name]
    properties:
      name: {type: string, maxLength: 253, pattern: '^[A-Za-z_][-A-Za-z0-9_.]*$'}
      value: {type: string}
      valueFrom: {type: object, x-kubernetes-preserve-unknown-fields: true}
template:
  type: object
  description: Merged into the generated pod template, whose container is named covey.
  properties:
    metadata:
      type: object
      properties:
        labels: {type: object, additionalProperties: {type: string}}
        annotations: {type: object, additionalProperties: {type: string}}
    spec: {type: object, x-kubernetes-preserve-unknown-fields: true}
{{- end }}

{{/* The argument is true where groups can autoscale. */}}
{{- define "covey.spec" -}}
image: {type: string, pattern: '^\S+$', description: The image of all pods.}
keySecret:
  type: string
  maxLength: 253
  pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
  description: A Secret with the entry cluster.key, and for a service http-token. The default is a generated one.
{{ include "covey.pod" . }}
workerGroups:
  type: array
  maxItems: 16
  x-kubernetes-list-type: map
  x-kubernetes-list-map-keys: [name]
  items:
    type: object
    required: [name]
    x-kubernetes-validations:
      - rule: "!(self.name in ['main', 'workers', 'voters', 'autoscaler'])"
        message: the group names main, workers, voters and autoscaler are reserved
      {{- if . }}
      - rule: "!has(self.maxReplicas) || self.maxReplicas > self.replicas"
        message: maxReplicas must be greater than replicas
      {{- end }}
    properties:
      name: {type: string, maxLength: 15, pattern: '^[a-z]([-a-z0-9]*[a-z0-9])?$', description: Its peers have the label group=NAME.}
      replicas: {type: integer, minimum: 0, maximum: 10000, default: 1}
      {{- if . }}
      maxReplicas: {type: integer, maximum: 5000, description: The autoscaler adds pods up to this total.}
      price: {type: number, minimum: 0, maximum: 1000000, description: The cost of a pod per hour. The autoscaler prefers cheaper groups.}
      {{- end }}
      {{- include "covey.pod" . | nindent 6 }}
{{- end }}

{{- define "covey.fixedKey" -}}
- rule: "has(self.keySecret) == has(oldSelf.keySecret) && (!has(self.keySecret) || self.keySecret == oldSelf.keySecret)"
  message: keySecret cannot be changed
{{- end }}

{{- define "covey.status" -}}
observedGeneration: {type: integer}
replicas: {type: integer, description: The current number of what spec.replicas counts.}
readyReplicas: {type: integer}
selector: {type: string}
keySecret: {type: string, description: The Secret that holds the cluster key.}
conditions:
  type: array
  x-kubernetes-list-type: map
  x-kubernetes-list-map-keys: [type]
  items:
    type: object
    required: [type, status]
    properties:
      type: {type: string}
      status: {type: string, enum: ["True", "False", Unknown]}
      reason: {type: string}
      message: {type: string}
      observedGeneration: {type: integer}
      lastTransitionTime: {type: string, format: date-time}
{{- end }}
