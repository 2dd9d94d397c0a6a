{{- if .Values.rbac.userRole }}
# What users of `kubectl numaplace` need. Nobody has it before it is bound:
# kubectl -n {{ .Release.Namespace }} create rolebinding NAME --role={{ include "numaplace.fullname" . }}-user --user=USER
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ printf "%s-user" (include "numaplace.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list]
  # API servers before 1.35 ask for get, later ones for create.
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [create, get]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
{{- end }}
