{{/* "helm upgrade --reuse-values" omits the defaults of newer values, so the templates allow each of those to be missing. */}}

{{- define "quorate.serviceAccountName" -}}
{{ .Values.serviceAccountName | default .Release.Name | quote }}
{{- end }}

{{- define "quorate.ingressHost" -}}
{{ if (.Values.ingress).enabled }}{{ required "ingress.enabled needs ingress.host" .Values.ingress.host }}{{ end }}
{{- end }}

{{- define "quorate.routeHost" -}}
{{ if (.Values.httpRoute).enabled }}{{ required "httpRoute.enabled needs httpRoute.host" .Values.httpRoute.host }}{{ end }}
{{- end }}

{{/* Takes two maps. A field of the second replaces that of the first, and null removes it. */}}
{{- define "quorate.override" -}}
{{- $fields := first . }}
{{- range $name, $value := last . }}
{{- $_ := set $fields $name $value }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $fields $name }}{{ end }}
{{- end }}
{{- toJson $fields }}
{{- end }}

{{- define "quorate.podSecurityContext" -}}
{{- $own := dict "runAsNonRoot" true "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000 "fsGroupChangePolicy" "OnRootMismatch" }}
{{- $_ := set $own "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if (.Values.sandbox).enabled }}
{{- /* The default profiles forbid the namespaces and mounts that bubblewrap makes. */}}
{{- $_ := set $own "seccompProfile" (dict "type" "Unconfined") }}
{{- $_ := set $own "appArmorProfile" (dict "type" "Unconfined") }}
{{- end }}
{{- include "quorate.override" (list $own .Values.podSecurityContext) }}
{{- end }}

{{- define "quorate.securityContext" -}}
{{- $own := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- if (.Values.sandbox).enabled }}
{{- /* The kernel lets a sandbox mount its own /proc only if no part of the pod's is hidden. */}}
{{- $_ := set $own "procMount" "Unmasked" }}
{{- end }}
{{- include "quorate.override" (list $own .Values.securityContext) }}
{{- end }}

{{/* Pods of an older chart neither admit new pods nor leave, so scaling them would stall the update or lose the quorum. */}}
{{- define "quorate.refuseEarlyScaling" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $isOlder := not (toJson .spec.template | contains "QUORATE_CLUSTER_STATEFUL_SET") }}
{{- if and $isOlder (gt (int .spec.replicas) 0) (ne (int .spec.replicas) (int $.Values.replicas)) }}
{{- fail (printf "the running pods cannot scale: upgrade with replicas=%d, wait for the rollout, and then change replicas" (int .spec.replicas)) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.image" -}}
{{- $image := .Values.image }}
{{- if kindIs "map" $image }}
{{- $tag := $image.tag | default "local" }}
{{- $repository := required "set image.repository together with image.tag" $image.repository -}}
image: {{ printf "%s:%v" $repository (kindIs "string" $tag | ternary $tag (int64 $tag)) | quote }}
{{- with $image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- else -}}
image: {{ quote $image }}
{{- end }}
{{- end }}

{{- define "quorate.tlsSecretName" -}}
{{ .Values.tlsSecretName | default (printf "%s-tls" .Release.Name) | quote }}
{{- end }}

{{/* The fields of a pod that the nodes share with the check of their configuration. */}}
{{- define "quorate.podFields" -}}
automountServiceAccountToken: false
# Service links would set QUORATE_* variables, a prefix that Quorate uses for its own settings.
enableServiceLinks: false
securityContext: {{ include "quorate.podSecurityContext" . }}
{{- if (.Values.sandbox).enabled }}
hostUsers: false
{{- end }}
{{- range $name := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $name }}
{{ $name }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The variables that the nodes share with the check of their configuration. */}}
{{- define "quorate.env" -}}
{{- $secret := .Values.secretName | default .Release.Name | quote -}}
- { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
- { name: CLUSTER_SECRET, valueFrom: { secretKeyRef: { name: {{ $secret }}, key: cluster-secret } } }
- { name: ADMIN_KEY, valueFrom: { secretKeyRef: { name: {{ $secret }}, key: admin-key } } }
- { name: QUORATE_CLUSTER_STATEFUL_SET, value: {{ quote .Release.Name }} }
- { name: QUORATE_CLUSTER_SERVICE_ACCOUNT_DIR, value: /etc/quorate/kubernetes }
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The nodes' file. It refuses values that are valid for a node, but with which no pod of this chart becomes ready. */}}
{{- define "quorate.clusterYaml" -}}
{{- $config := mergeOverwrite (include "quorate.config" . | fromYaml) (.Values.config | default dict) }}
{{- if not (or ($config.auth).apiKeys ($config.auth).jwt) }}
{{- fail "config.auth leaves the pods without authentication: keep a key in auth.apiKeys, or set auth.jwt" }}
{{- end }}
{{- if not ($config.tls).certFile }}
{{- fail "config.tls leaves the pods without a certificate: remove it, and name your own in tlsSecretName" }}
{{- end }}
{{- range $name, $port := dict "http" 6270 "peer" 6271 "raft" 6272 }}
{{- $address := get ($config.listen | default dict) $name | toString }}
{{- if or (not (hasSuffix (printf ":%d" $port) $address)) (regexMatch `^(127\.|localhost:|\[::1\])` $address) }}
{{- fail (printf "config.listen.%s must accept other pods on port %d: remove it" $name $port) }}
{{- end }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{/* Kubernetes forbids a change of the claim template, so a running StatefulSet keeps its size. NOTES.txt says so. */}}
{{- define "quorate.storageSize" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- else }}
{{- .Values.storage.size }}
{{- end }}
{{- end }}

{{- define "quorate.refuseOtherStorageClass" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $running := (first .spec.volumeClaimTemplates).spec.storageClassName | default "" }}
{{- if ne $running ($.Values.storage.className | default "") }}
{{- fail (printf "storage.className cannot change from %q, because volumes keep their class: set it back; if the first install has failed, see \"helm get notes %s\"" $running $.Release.Name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* A quantity as a number, because the API server respells quantities: 1.5Gi becomes 1536Mi. */}}
{{- define "quorate.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" . }}
{{- $factors := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- mulf (trimSuffix $unit .) (get $factors $unit | default 1) | ceil | int64 }}
{{- end }}
