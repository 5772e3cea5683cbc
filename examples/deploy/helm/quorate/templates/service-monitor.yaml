{{- if (.Values.serviceMonitor).enabled }}
{{- $secret := .Values.serviceMonitor.secretName | default (printf "%s-metrics" .Release.Name) | quote }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  {{- with .Values.serviceMonitor.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  # This Service also lists the pods that are not ready.
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .Release.Name }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: https
      scheme: https
      interval: {{ .Values.serviceMonitor.interval | default "15s" }}
      authorization:
        credentials: { name: {{ $secret }}, key: api-key }
      tlsConfig:
        serverName: {{ .Release.Name }}-peers
        ca:
          secret: { name: {{ $secret }}, key: ca.crt }
      # The rules and the dashboard expect one job for each cluster, whose name starts with "quorate".
      relabelings:
        - { targetLabel: job, replacement: quorate/{{ .Release.Namespace }}/{{ .Release.Name }} }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
