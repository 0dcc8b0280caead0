image:
  # Required: where you have put the image.
  repository: ""
  # By default, the version of the chart.
  tag: ""
  pullSecrets: []

# A Secret whose key `master.key` has 64 hex digits. Without one, `helm install` creates RELEASE-master-key.
# Required with `helm template`, which cannot see an existing key and makes a new one each time.
masterKeySecret: ""

clusterDomain: cluster.local

voters:
  replicas: 3
  # Names for the certificate, besides those of the Service.
  hostNames: []
  service: {type: ClusterIP, annotations: {}}
  # Kubernetes does not allow changing this later.
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []

followers:
  replicas: 0
  # These count when a follower joins.
  hostNames: []
  service: {type: ClusterIP, annotations: {}}
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []

# How long a stopping pod still serves, while it is taken out of its Service.
drainSeconds: 5

# More settings for conclave.toml, such as {log: {format: json}}. The chart sets names, addresses and [unseal].
config: {}

# For files that these settings name.
extraVolumes: []
extraVolumeMounts: []
