image:
  repository: ghcr.io/cronclave/cronclave
  tag: ""                # the version of the chart unless another one is set
  pullPolicy: IfNotPresent

# Secrets for the registry of the image: `[{name: registry}]`, or only their names.
imagePullSecrets: []

# 3 or 5. Set it before the first start: so many servers found the cluster together.
servers: 3

# Pods that only run jobs, with these tags.
agents:
  replicas: 0
  tags: {}
  joinSecret: ""         # with `secure`: a Secret with the key `join-token`; RELEASE-join unless another one is set
  extraEnv: []           # these four are like those of the servers below
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# A Secret with the key `encrypt`, which `cronclave keygen` prints, so that nodes speak encrypted.
encryptSecret: ""

# The recommended set-up: servers answer HTTPS, run no jobs, and alone have the key. Agents join by token.
secure: false

# Whether jobs may run pods (`executor: kubernetes`) in the namespace of the release.
runPods: false

# Whether pods have IPv6 addresses, alone or as their first ones.
ipv6: false

# More settings of all nodes, by their names: `misfire-grace: 10m`.
settings: {}

# Existing Secrets, ConfigMaps and certificates for the servers, written as in a pod. Agents do not get them.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# The pod security level `restricted` accepts the types RuntimeDefault and Localhost.
seccompProfile: { type: RuntimeDefault }

storage:
  size: 10Gi
  className: ""          # that of the cluster unless another one is set

resources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 1Gi }

# How long a pod that stops waits for its runs. They get SIGTERM shortly before.
terminationGracePeriodSeconds: 900
