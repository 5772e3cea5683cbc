{{- define "quorate.config" }}
{{- $peers := printf "%s-peers" .Release.Name }}
cluster:
  name: {{ .Release.Name }}
  join:
    {{- range until (int .Values.replicas) }}
    - {{ $.Release.Name }}-{{ . }}.{{ $peers }}:6271
    {{- end }}
  # Only for an image that cannot follow its StatefulSet.
  bootstrapExpect: {{ .Values.replicas }}
  secret: ${CLUSTER_SECRET}
node:
  id: ${POD_NAME}
  dataDir: /var/lib/quorate/data
  watchConfig: true
listen:
  http: 0.0.0.0:6270
  peer: 0.0.0.0:6271
  raft: 0.0.0.0:6272
advertise:
  http: ${POD_NAME}.{{ $peers }}:6270
  peer: ${POD_NAME}.{{ $peers }}:6271
  raft: ${POD_NAME}.{{ $peers }}:6272
http:
  {{- with include "quorate.ingressHost" . | default (include "quorate.routeHost" .) }}
  publicUrl: https://{{ . }}
  {{- end }}
  allowedHosts:
    - localhost
    {{- range list .Release.Name $peers }}
    - {{ . }}
    - {{ . }}.${POD_NAMESPACE}
    - {{ . }}.${POD_NAMESPACE}.svc
    - {{ . }}.${POD_NAMESPACE}.svc.{{ $.Values.clusterDomain }}
    {{- end }}
    {{- range append (.Values.extraHosts | default list) (include "quorate.routeHost" .) | compact }}
    - {{ quote . }}
    {{- end }}
tls:
  certFile: /etc/quorate/tls/tls.crt
  keyFile: /etc/quorate/tls/tls.key
auth:
  apiKeys:
    - name: admin
      key: ${ADMIN_KEY}
      roles: [admin]
{{- if (.Values.sandbox).enabled }}
registry:
  allowCommands: sandboxed
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  cluster.yaml: |
    {{- include "quorate.clusterYaml" . | nindent 4 }}
