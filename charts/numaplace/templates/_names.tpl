{{- define "numaplace.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* Short enough for "-<name of a node configuration>" and what Kubernetes adds to names of pods. */}}
{{- define "numaplace.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- $full := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- default $full .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "numaplace.serviceAccountName" -}}
{{- default (ternary (include "numaplace.fullname" .) "default" .Values.serviceAccount.create) .Values.serviceAccount.name -}}
{{- end -}}

{{/* Cluster-wide, so the namespace is part of it. */}}
{{- define "numaplace.clusterRoleName" -}}
{{- printf "%s-%s" .Release.Namespace (include "numaplace.fullname" .) -}}
{{- end -}}

{{/* A parent chart's global.imageRegistry applies only if the values of this chart name no registry. */}}
{{- define "numaplace.image" -}}
{{- $name := .Values.image.repository -}}
{{- $global := regexMatch "^([^/]*[.:][^/]*|localhost)/" $name | ternary "" (.Values.global).imageRegistry -}}
{{- with .Values.image.registry | default $global -}}{{- $name = printf "%s/%s" . $name -}}{{- end -}}
{{- $tagged := printf "%s:%s" $name (default .Chart.AppVersion .Values.image.tag) -}}
{{- empty .Values.image.digest | ternary $tagged (printf "%s@%s" $tagged .Values.image.digest) -}}
{{- end -}}
