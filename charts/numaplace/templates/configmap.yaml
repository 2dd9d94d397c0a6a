{{- range include "numaplace.daemonSets" . | fromJsonArray }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .name | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ .component | quote }}
data:
  {{- include "numaplace.files" (dict "root" $ "config" .config) | nindent 2 }}
{{- end }}
