{{- $scope := ternary "ClusterRole" "Role" (empty .Values.watchNamespace) }}
{{- $name := printf "%s-%s" .Release.Namespace .Release.Name }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ .Release.Name | quote }}, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $scope }}
metadata:
  name: {{ $name | quote }}
  {{- with .Values.watchNamespace }}
  namespace: {{ quote . }}
  {{- end }}
rules:
  - apiGroups: [covey.io]
    resources: [coveyclusters, coveyjobs, coveyservices]
    verbs: [get, list, watch]
  # For the finalizer of submitted jobs.
  - apiGroups: [covey.io]
    resources: [coveyjobs]
    verbs: [patch]
  # Owner references with blockOwnerDeletion need /finalizers.
  - apiGroups: [covey.io]
    resources:
      [coveyclusters/status, coveyjobs/status, coveyservices/status, coveyclusters/finalizers, coveyjobs/finalizers, coveyservices/finalizers]
    verbs: [update]
  # The operator writes keys, and cannot read any Secret.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [services, podtemplates]
    verbs: &manage [get, list, watch, create, update, delete]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: *manage
  - apiGroups: [batch]
    resources: [jobs]
    verbs: *manage
  # Only the garbage collector deletes these, together with their cluster.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: &keep [get, list, watch, create, update]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: *keep
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $scope }}Binding
metadata:
  name: {{ $name | quote }}
  {{- with .Values.watchNamespace }}
  namespace: {{ quote . }}
  {{- end }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $scope }}, name: {{ $name | quote }}}
subjects: [{kind: ServiceAccount, name: {{ .Release.Name | quote }}, namespace: {{ .Release.Namespace | quote }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ .Release.Name }}-election, namespace: {{ .Release.Namespace | quote }}}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ .Release.Name | quote }}], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ .Release.Name }}-election, namespace: {{ .Release.Namespace | quote }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-election}
subjects: [{kind: ServiceAccount, name: {{ .Release.Name | quote }}, namespace: {{ .Release.Namespace | quote }}}]
{{- if .Values.installCRDs }}
---
# Users with the standard roles edit and admin, who can already create pods, can manage the resources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: covey-edit
  labels: {rbac.authorization.k8s.io/aggregate-to-edit: "true"}
rules:
  - apiGroups: [covey.io]
    resources: [coveyclusters, coveyjobs, coveyservices, coveyclusters/scale, coveyjobs/scale, coveyservices/scale]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: covey-view
  labels: {rbac.authorization.k8s.io/aggregate-to-view: "true"}
rules:
  - {apiGroups: [covey.io], resources: [coveyclusters, coveyjobs, coveyservices], verbs: [get, list, watch]}
{{- end }}
