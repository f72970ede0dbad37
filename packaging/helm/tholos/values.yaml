# Change it with `helm upgrade`, which decommissions the surplus nodes first.
replicas: 3

image:
  # Where you pushed the image that tools/package builds.
  repository: tholos
  # The default is the chart's appVersion.
  tag: ""
  pullSecrets: []

storage:
  # To change it later, see "Enlarge the volumes" in docs/install.md.
  size: 20Gi
  # The default is the cluster's default class.
  className: ""

# A node sizes its caches by the memory limit. Without a CPU limit or settings.num_shards, it uses all of the machine's CPUs.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Lines of tholos.yaml. A change restarts the nodes one by one.
settings:
  shutdown_quiesce_timeout: 15s

# Each existingSecret below is generated if it is empty, and is then kept on uninstall, like the volumes.
superuser:
  name: admin
  # With the key password. The jobs log in with it, so update it after ALTER ROLE.
  existingSecret: ""

clientTLS:
  enabled: true
  # Whether clients need a certificate that ca.crt signed.
  requireCertificates: false
  # With tls.crt, tls.key and ca.crt. The certificate needs the usages serverAuth and clientAuth, and the names that clients
  # use, 127.0.0.1 and *.RELEASE-nodes.NAMESPACE.svc.
  existingSecret: ""
  # More host names and IP addresses for the generated certificate, such as those of a LoadBalancer service.
  extraNames: []

internodeTLS:
  # With the same keys and usages. Give it an authority of its own: every certificate of it is accepted as a node.
  existingSecret: ""

# This label of a pod's machine becomes its rack, and pods are spread by it. Reading it takes a ClusterRole; "" turns that off.
zoneLabel: topology.kubernetes.io/zone

# Whether a rollout waits while any pod is not ready. That takes a ValidatingAdmissionPolicy, and so Kubernetes 1.30 and rights on
# the whole cluster. null turns it on from 1.30, unless zoneLabel is "".
guardRollouts: null

service:
  type: ClusterIP
  annotations: {}

backup:
  # Such as s3://bucket/prefix. Each backup gets a folder there that is named by its time. "" turns backups off.
  destination: ""
  schedule: "0 2 * * *"
  # With the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_REGION or AWS_ENDPOINT_URL.
  existingSecret: ""
  # More variables for the job, as in a container's env. They can take the place of existingSecret.
  env: []
  # A secret with the key ca.crt, for an S3 server whose certificate a private authority has signed.
  caSecret: ""
  # An existing service account for the job.
  serviceAccountName: ""

# More variables for the nodes, as in a container's env. Settings can use them as ${NAME}.
env: []
# An existing service account for the nodes. With a zoneLabel, the chart lets it read machines.
serviceAccountName: ""

podSecurityContext:
  runAsNonRoot: true
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
