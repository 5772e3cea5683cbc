# Create the two Secrets first; see docs/reference/operate/kubernetes.md. Objects are named after the release.

# From 1 to 7; an odd number is best. Change it at any time: new pods join, and surplus ones hand over their work and leave.
replicas: 3

# Build examples/deploy/docker/Dockerfile, push it to your registry and name it here. One string, REPOSITORY:TAG, also works.
image:
  repository: quorate
  tag: local
  pullPolicy: ''
imagePullSecrets: []

# Holds the keys cluster-secret and admin-key. Default: the release's name.
secretName: ''
# Of the type kubernetes.io/tls. Default: the release's name and "-tls".
tlsSecretName: ''

# Names under which clients reach the cluster, besides those of its Services, httpRoute.host and ingress.host.
# A change restarts the pods.
extraHosts: []
clusterDomain: cluster.local

# Merged into cluster.yaml. A list replaces the chart's own. Refer to secrets as ${NAME}, and supply them with envFrom.
config:
  # A command serves only admins until its entry says whether it has a sandbox, and whose data it keeps. For example:
  #   clock: { command: node, args: [/srv/clock.js], sandbox: false, isolation: shared }
  mcpServers: {}
envFrom: []
extraEnv: []

# Before each install and upgrade, a Job validates the configuration with the new image, Secrets and variables. Turn it
# off if the Job cannot get what the nodes get: Secrets or a service account that the same release creates, as in an
# umbrella chart; files from a sidecar or from the nodes' own volumes; or extraVolumes that a second pod cannot mount.
configCheck:
  enabled: true

# Lets operators add commands and packages as servers, each in a sandbox. The pods get a user namespace and an unmasked
# /proc, and no seccomp or AppArmor profile. That needs Kubernetes 1.33, containerd 2 or CRI-O, Linux 6.3, and the
# Pod Security level "privileged".
sandbox:
  enabled: false

# Existing volumes keep their class and size. After a change of the size, Helm prints the steps that grow them.
storage:
  size: 10Gi
  className: ''
extraVolumes: []
extraVolumeMounts: []

# Stdio servers count against these too, and one that exceeds the memory limit takes the node down with it.
# There is no CPU limit, because throttling delays Raft heartbeats.
resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 2Gi }

# An existing service account. Default: the chart creates one with the release's name.
serviceAccountName: ''
# Lets that account read the size of this StatefulSet, and nothing else. If you turn it off, grant the same yourself.
rbac:
  create: true

# Merged into the chart's own, which run user 1000 without privileges on a read-only file system. null removes a field.
podSecurityContext: {}
securityContext: {}

podLabels: {}
podAnnotations: {}
serviceAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}

# An HTTPRoute, and a BackendTLSPolicy with which the Gateway reaches the pods over HTTPS. Needs Gateway API 1.4.
httpRoute:
  enabled: false
  host: ''
  # The HTTPS listeners to attach to, such as [{ name: public, namespace: gateways, sectionName: https }].
  parentRefs: []
  # Holds ca.crt, the CA of the pods' certificate. Default: the release's name and "-ca".
  caConfigMapName: ''
  # A name in that certificate. Default: the release's name.
  certificateName: ''
  annotations: {}

# The controller must reach the pods over HTTPS. The chart's annotations tell ingress-nginx so, and keep streams open.
ingress:
  enabled: false
  host: ''
  className: ''
  # The certificate for the host. Default: that of the controller.
  tlsSecretName: ''
  annotations: {}

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  # Holds ca.crt and api-key, a key with the viewer role. Default: the release's name and "-metrics".
  secretName: ''
  interval: 15s
  labels: {}

# Opens the peer and Raft ports only to the release's own pods. Outgoing traffic is not restricted.
networkPolicy:
  enabled: false
  # Who may reach the HTTPS port, as entries of a NetworkPolicy's "from". Include Prometheus. Default: anybody.
  clients: []
