image:
  # The repository that contains the Conclave image. This value is required.
  repository: ""
  # The image tag. It defaults to the chart's appVersion.
  tag: ""
  pullSecrets: []

# The name of an existing Secret whose `master.key` entry contains 64 hexadecimal digits. If it is empty,
# `helm install` creates the Secret RELEASE-master-key. Always set it when you use `helm template`, which
# cannot look up an existing key and would generate a new one each time. It is ignored if all pods use a KMS.
masterKeySecret: ""

unseal:
  # How the pods obtain their master keys: `key` for the master key Secret, or one of the key management service (KMS)
  # methods `transit`, `awskms`, `azurekeyvault` and `gcpckms`. With a KMS, the chart creates no master key Secret.
  method: key
  # The KMS settings of the [unseal] section, such as {endpoint: URL, key: conclave, credentials: jwt, role: conclave}.
  # The chart sets `by`, and also `token_file` and `credentials_file` unless you specify them.
  settings: {}
  # The name of an existing Secret, which is mounted at /run/unseal. The credentials `token`, `approle` and `file` read
  # its entries `token`, `secret-id` and `credentials`. It can also contain a CA certificate for `settings.ca_file`.
  secret: ""
  # The audience of the service account token for the credentials `jwt`, `web-identity` and `eks-pod`. The default is
  # `vault` for `jwt`, and otherwise the audience that the cloud provider expects.
  tokenAudience: ""
  # Set this to true while an existing release moves between the master key Secret and a KMS. The pods can then use both.
  migrating: false
  # The names of the pods that use the master key Secret while `migrating` is true. After you add or remove a pod, run
  # `conclave cluster keys rewrap` in it before it restarts.
  masterKeyPods: []

serviceAccount:
  # Annotations for the service accounts RELEASE-voter and RELEASE-follower, such as iam.gke.io/gcp-service-account.
  annotations: {}

# The name of an existing Secret for scheduled backups, which is mounted at /run/backup. It must contain the entry
# `backup.key` and, if a bucket needs a credentials file, the entry `credentials`. Set the destination and schedule in
# `config.backup`.
backupSecret: ""

clusterDomain: cluster.local

# Set this to true if pods have only IPv6 addresses, or if IPv6 is the primary family of a dual-stack cluster. The pods
# then listen on both families.
ipv6: false

# Set this to true on OpenShift, which assigns the user and the fsGroup of the pods itself.
openShift: false

# Fields to add to or override in the pods' security context, such as {runAsUser: 2000, fsGroup: 2000}.
podSecurityContext: {}

voters:
  replicas: 3
  # Host names to include in the certificate, in addition to the names of the Service.
  hostNames: []
  service: {type: ClusterIP, annotations: {}}
  # Kubernetes does not allow these values to be changed after installation.
  storage: {size: 10Gi, className: ""}
  # The resources of the server container and of the init container.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # How a change to the pod template is applied. With `RollingUpdate`, Kubernetes restarts the pods, and `helm upgrade`
  # refuses the change while a voter is not ready. With `OnDelete`, the change is always accepted, and takes effect in
  # each pod when you delete it.
  updateStrategy: RollingUpdate
  # Additional annotations and labels for the pods. They cannot replace those that the chart sets.
  podAnnotations: {}
  podLabels: {}
  # The name of an existing PriorityClass for the pods.
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  # How strictly pods are spread over availability zones: `preferred` or `required`. With `required`, a pod remains
  # pending if it would make the zones uneven, and nodes without the label topology.kubernetes.io/zone are not used.
  zoneSpread: preferred

followers:
  replicas: 0
  # Additional host names for the followers' certificate. They are applied when a follower joins.
  hostNames: []
  service: {type: ClusterIP, annotations: {}}
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  updateStrategy: RollingUpdate
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  zoneSpread: preferred

seeds:
  # The resources of the sidecar container in each voter's pod, which issues seeds to new members.
  resources:
    requests: {cpu: 10m, memory: 32Mi}

# The number of seconds that a terminating pod continues to serve while it is removed from its Service.
drainSeconds: 5

# Additional settings for conclave.toml, such as {log: {format: json}}. The chart sets names, addresses and [unseal].
config: {}

# Additional volumes and mounts for files that the settings in `config` refer to.
extraVolumes: []
extraVolumeMounts: []
