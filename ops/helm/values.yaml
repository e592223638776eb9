# ops/guides/containers.md explains how to install the chart.

# Build it from ops/container/Dockerfile, and push it to your registry.
image:
  repository: notify
  tag: local
  pullPolicy: IfNotPresent
  pullSecrets: []

# The names of existing Secrets. The chart creates none.
secrets:
  # Its keys become variables: NOTIFY_BROKER_URLS, NOTIFY_BROKER_MANAGEMENT_URL, NOTIFY_REDIS_URL,
  # NOTIFY_ARCHIVE_URL, NOTIFY_LINKS_SECRET, NOTIFY_ENCRYPTION_KEY, your providers' tokens, and so on.
  env: notify
  # Optional. Its keys override those for the job that declares and migrates, which needs more
  # permissions in RabbitMQ than the processes do.
  prepare: ""
  # Optional. Its keys are files, which the configuration names as in token_file = "sms-token".
  files: ""
  # Its keys api-keys.toml and console-users.toml take effect without a restart. It may be created later.
  access: notify-access

# Variables without secrets, such as NOTIFY_LOG_LEVEL: WARNING. Quote what YAML would take for a number
# or a boolean, as in SMS_FROM: "+15550100123".
env: {}

# The text of each file of the configuration, by its path, such as channels/sms.toml.
# ops/helm/config-values makes this from a directory. Without any, the image's own is used.
config: {}

# stopTimeout is the grace period in seconds. A worker needs more than the longest send.deadline.
processes:
  worker-urgent:
    replicas: 2
    stopTimeout: 90
    resources:
      requests: {cpu: 250m, memory: 256Mi}
      limits: {memory: 1Gi}
  worker-normal:
    replicas: 2
    stopTimeout: 90
    resources:
      requests: {cpu: 250m, memory: 256Mi}
      limits: {memory: 1Gi}
  archiver:
    replicas: 1
    stopTimeout: 30
    resources:
      requests: {cpu: 100m, memory: 256Mi}
      limits: {memory: 1Gi}
  beat:
    replicas: 2
    stopTimeout: 30
    resources:
      requests: {cpu: 50m, memory: 192Mi}
      limits: {memory: 2Gi}
  exporter:
    replicas: 1
    stopTimeout: 30
    resources:
      requests: {cpu: 25m, memory: 128Mi}
      limits: {memory: 512Mi}
  api:
    replicas: 2
    stopTimeout: 35
    resources:
      requests: {cpu: 250m, memory: 256Mi}
      limits: {memory: 1Gi}

# For the job that declares and migrates, the backup and the replay.
jobs:
  resources:
    requests: {cpu: 50m, memory: 192Mi}
    limits: {memory: 1Gi}

# Copies the schedules from Redis to a volume.
backup:
  enabled: true
  schedule: "*/15 * * * *"
  # Without one, the chart creates a claim, which stays when the release is uninstalled.
  existingClaim: ""
  storageClass: ""
  size: 1Gi

# Replays dead letters after an outage.
replay:
  enabled: false
  schedule: "*/15 * * * *"
  options: >-
    --reason retries_exhausted --since 24h --most-times 3 --breaker-closed --at-most 5000 --rate 10

# The console gets a Service of its own, and is never part of the ingress.
console:
  enabled: false
  # users or proxy
  login: users

# Submission by SMTP, at a Service of its own. It needs tlsSecret or withoutTls.
smtp:
  enabled: false
  # An existing Secret with tls.crt and tls.key. Port 587 then offers STARTTLS, and 465 implicit TLS.
  tlsSecret: ""
  # Allows logins in clear text on port 587.
  withoutTls: false

# Exposes only /receipts/ and /p/. Applications use the Service within the cluster.
ingress:
  enabled: false
  className: ""
  host: notify.example.com
  tlsSecret: ""
  annotations: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

disruptionBudgets:
  enabled: true

# For every pod.
podAnnotations: {}
# null leaves the ids to the platform, as OpenShift requires.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
serviceAccountName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# Such as folders of attachments or of recipient files. Attachments cannot be links, as the files of a
# ConfigMap or Secret are, so name MOUNT/..data as their folder.
extraVolumes: []
extraVolumeMounts: []
