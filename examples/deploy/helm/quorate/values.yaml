# Create the two Secrets first; see docs/operate/deploy.md#run-under-a-supervisor. Objects are named after the release.

# The size of a new cluster. Lowering it later does not change the membership: run `quorate node remove` first.
replicas: 3

# Build examples/deploy/docker/Dockerfile, push it to your registry and name it here.
image: quorate:local
imagePullSecrets: []

# Holds the keys cluster-secret and admin-key. Default: the release's name.
secretName: ''
# Of the type kubernetes.io/tls. Default: the release's name and "-tls".
tlsSecretName: ''

# Names under which clients reach the cluster, besides those of its Services: an Ingress, for example.
extraHosts: []
clusterDomain: cluster.local

# Merged into cluster.yaml. A list replaces the chart's own. Refer to secrets as ${NAME}, and supply them with envFrom.
config:
  mcpServers: {}
envFrom: []

storage:
  size: 10Gi
  className: ''

# Stdio servers count against these too, and one that exceeds the memory limit takes the node down with it.
# There is no CPU limit, because throttling delays Raft heartbeats.
resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2Gi }

podAnnotations: {}
nodeSelector: {}
tolerations: []
