apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels:
    app.kubernetes.io/name: {{ .Release.Name }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # A node becomes ready only after it has found its peers.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ .Release.Name }}
  ports:
    - { name: https, port: 6270 }
    - { name: peer, port: 6271 }
    - { name: raft, port: 6272 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  {{- with .Values.serviceAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector:
    app.kubernetes.io/name: {{ .Release.Name }}
  ports:
    - { name: https, port: 6270 }
