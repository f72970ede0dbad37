# Change it with `helm upgrade`, which decommissions the surplus nodes first.
replicas: 3

image:
  # Where you pushed the image that tools/package builds.
  repository: tholos
  # The default is the chart's appVersion.
  tag: ""
  pullSecrets: []

storage:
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

internodeTLS:
  # With the same keys and usages. Give it an authority of its own: every certificate of it is accepted as a node.
  existingSecret: ""

# This label of a pod's machine becomes its rack, and pods are spread by it. Reading it takes a ClusterRole; "" turns that off.
zoneLabel: topology.kubernetes.io/zone

service:
  type: ClusterIP
  annotations: {}

backup:
  # Such as s3://bucket/prefix. Each backup gets a folder there that is named by its time. "" turns backups off.
  destination: ""
  schedule: "0 2 * * *"
  # With the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_REGION or AWS_ENDPOINT_URL.
  existingSecret: ""

podSecurityContext:
  runAsNonRoot: true
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
