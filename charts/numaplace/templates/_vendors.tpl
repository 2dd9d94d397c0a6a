{{/* (list ROOT CONFIG) -> the configuration with the vendors' resources in relay.accept, as JSON. */}}
{{- define "numaplace.vendors.config" -}}
{{- $config := index . 1 -}}
{{- $table := include "numaplace.vendors" . | fromYaml -}}
{{- range ((index . 0).Values.relay).vendors -}}
{{- $accept := concat (include "numaplace.accept" $config | fromJsonArray) (get $table .).accept | uniq -}}
{{- $_ := set $config "relay" (set ($config.relay | default dict) "accept" $accept) -}}
{{- end -}}
{{- $config | toJson -}}
{{- end -}}

{{/*
The apiVersion of MutatingAdmissionPolicy; nothing if the cluster lacks it.

The served kinds decide, because an API server that emulates an older version still reports the version of its binary.
The version decides only if Helm knows no kinds, as in `helm template`. Every cluster has MutatingWebhookConfiguration,
so its absence shows that case.
*/}}
{{- define "numaplace.policyApi" -}}
{{- $served := .Capabilities.APIVersions -}}
{{- $knowsKinds := $served.Has "admissionregistration.k8s.io/v1/MutatingWebhookConfiguration" -}}
{{- $isAssumed := and (not $knowsKinds) (semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version) -}}
{{- if or $isAssumed ($served.Has "admissionregistration.k8s.io/v1/MutatingAdmissionPolicy") -}}
admissionregistration.k8s.io/v1
{{- else if $served.Has "admissionregistration.k8s.io/v1beta1/MutatingAdmissionPolicy" -}}
admissionregistration.k8s.io/v1beta1
{{- end -}}
{{- end -}}

{{/* "true" if the chart redirects the vendors' plugins, else nothing. */}}
{{- define "numaplace.redirects" -}}
{{- if and (.Values.relay).vendors (ne (toString .Values.relay.redirect) "false") (include "numaplace.policyApi" .) -}}true{{- end -}}
{{- end -}}

{{- define "numaplace.problems.vendors" -}}
{{- if and (include "numaplace.redirects" .) ((.Values.affinity).nodeAffinity).requiredDuringSchedulingIgnoredDuringExecution }}
- relay.vendors: the redirection cannot follow affinity.nodeAffinity, so it would reach nodes without a daemon. Select the nodes with nodeLabel and nodeSelector, or set relay.redirect to false.
{{- end }}
{{- end -}}

{{/* The API server's defaults for a policy's matchConstraints. If they are omitted, GitOps tools report a difference. */}}
{{- define "numaplace.policy.matchDefaults" -}}
matchPolicy: Equivalent
namespaceSelector: {}
objectSelector: {}
{{- end -}}
