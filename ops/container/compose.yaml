# All of Notify on one host, with RabbitMQ, Redis, PostgreSQL, and the sandbox as its providers:
#
#     docker compose up --detach
#     docker compose exec api notify send sms +491701234567 --body "Hello" --id first
#
# ops/guides/containers.md explains it.
name: notify

x-image: &image
  image: ${NOTIFY_IMAGE:-notify:local}
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-notify: &notify
  <<: *image
  restart: unless-stopped
  stop_grace_period: 30s
  # Your own variables, such as providers' secrets. The file need not exist.
  env_file:
    - path: notify.env
      required: false
  environment:
    NOTIFY_BROKER_URLS: amqp://notify@rabbitmq:5672/notify
    NOTIFY_BROKER_MANAGEMENT_URL: http://notify@rabbitmq:15672
    NOTIFY_BROKER_PASSWORD_FILE: /secrets/broker-password
    NOTIFY_REDIS_URL: redis://default@redis:6379/0
    NOTIFY_REDIS_PASSWORD_FILE: /secrets/redis-password
    NOTIFY_ARCHIVE_URL: postgresql://notify@postgres:5432/notify
    NOTIFY_ARCHIVE_PASSWORD_FILE: /secrets/archive-password
    NOTIFY_RECEIPTS_URL: ${NOTIFY_RECEIPTS_URL:-http://api:8460/receipts}
    NOTIFY_RECEIPTS_SECRET_FILE: /secrets/receipts-secret
    NOTIFY_LINKS_URL: ${NOTIFY_LINKS_URL:-https://notify.example.com/p}
    NOTIFY_LINKS_SECRET_FILE: /secrets/links-secret
    NOTIFY_ENCRYPTION_KEY_FILE: /secrets/encryption-key
    NOTIFY_API_KEYS_FILE: /var/lib/notify/api-keys.toml
    NOTIFY_CONSOLE_USERS_FILE: /var/lib/notify/console-users.toml
    NOTIFY_CONSOLE_LISTEN: "[::]:8461"
    NOTIFY_CONSOLE_LOGIN: ${NOTIFY_CONSOLE_LOGIN:-users}
    NOTIFY_EPHEMERAL_MOUNTS: /tmp
    NOTIFY_SANDBOX_HTTP: http://sandbox:8025
    NOTIFY_SANDBOX_HOST: sandbox
    NOTIFY_WEBHOOK_SANDBOX: ${NOTIFY_WEBHOOK_SANDBOX-http://sandbox:8025}
    # The workers' stop_grace_period.
    NOTIFY_STOP_TIMEOUT: "90"
  volumes:
    # Without a directory of yours, this is a volume with the default configuration.
    - ${NOTIFY_CONFIG_DIRECTORY:-config}:/etc/notify:ro
    - secrets:/secrets:ro
    - state:/var/lib/notify
  # The processes wait for the servers by themselves. This makes them stop before the servers do,
  # and "restart" also when a server is replaced: a worker needs them to record its last sends.
  depends_on: &servers
    setup: {condition: service_completed_successfully}
    rabbitmq: {condition: service_started, restart: true}
    redis: {condition: service_started, restart: true}
    postgres: {condition: service_started, restart: true}
    sandbox: {condition: service_started, restart: true}

x-server: &server
  restart: unless-stopped
  stop_grace_period: 60s
  depends_on: &setup
    setup: {condition: service_completed_successfully}

x-health: &health
  interval: 10s
  timeout: 5s
  start_period: 60s

services:
  # These two run once with each "up".
  setup:
    <<: *image
    build:
      context: ../..
      dockerfile: ops/container/Dockerfile
    entrypoint: [sh, /opt/notify/share/ops/container/generate-secrets]
    command: [/var/lib/notify]
    # A new volume gets the owner and the content of the image's directory.
    volumes:
      - secrets:/var/lib/notify
      - config:/etc/notify-all-channels

  prepare:
    <<: *notify
    command: [prepare]
    restart: "no"
    # podman cannot start a container whose dependency has ended and depends on a running one.
    depends_on: *setup

  worker-urgent:
    <<: *notify
    command: [worker, urgent]
    stop_grace_period: 90s
    healthcheck:
      <<: *health
      test: [CMD, bash, /opt/notify/share/ops/container/ready, "9464"]

  worker-normal:
    <<: *notify
    command: [worker, normal]
    stop_grace_period: 90s
    healthcheck:
      <<: *health
      test: [CMD, bash, /opt/notify/share/ops/container/ready, "9465"]

  archiver:
    <<: *notify
    command: [archiver]
    healthcheck:
      <<: *health
      test: [CMD, bash, /opt/notify/share/ops/container/ready, "9466"]

  beat:
    <<: *notify
    command: [beat]
    healthcheck:
      <<: *health
      test: [CMD, bash, /opt/notify/share/ops/container/ready, "9467"]

  exporter:
    <<: *notify
    command: [exporter]
    healthcheck:
      <<: *health
      test: [CMD, bash, /opt/notify/share/ops/container/ready, "9468"]

  api:
    <<: *notify
    command: [api]
    # With this, "up" returns only when Notify can send.
    depends_on:
      <<: *servers
      prepare: {condition: service_completed_successfully}
    ports:
      - 127.0.0.1:8460:8460
      - 127.0.0.1:8461:8461
    healthcheck:
      <<: *health
      test: [CMD, bash, /opt/notify/share/ops/container/ready, "8460"]

  # Copies the schedules from Redis to the volume "state".
  backup:
    <<: *notify
    entrypoint: [sh, /opt/notify/share/ops/container/repeat, "900"]
    command: [notify, schedule, export]

  # Replays dead letters after an outage. It is off, unless you give --profile replay.
  replay:
    <<: *notify
    profiles: [replay]
    entrypoint: [sh, /opt/notify/share/ops/container/repeat, "900"]
    command: >-
      notify dead replay --reason retries_exhausted --since 24h
      --most-times 3 --breaker-closed --at-most 5000 --rate 10 --yes

  sandbox:
    <<: *image
    restart: unless-stopped
    entrypoint: [python, -m, notify.testing.sandbox]
    command: --host 0.0.0.0 --http-port 8025 --smtp-port 8026 --record /var/lib/notify/received.jsonl
    ports:
      - 127.0.0.1:8025:8025
    volumes:
      - sandbox:/var/lib/notify
    depends_on: *setup

  rabbitmq:
    <<: *server
    # An upgrade must not skip a required version: ops/runbooks/maintenance.md.
    image: rabbitmq:4.3-management
    # RabbitMQ keeps its data under its host's name, which must therefore outlast the container.
    hostname: rabbitmq
    environment:
      RABBITMQ_CONFIG_FILE: /secrets/rabbitmq.conf
    volumes:
      - secrets:/secrets:ro
      - rabbitmq:/var/lib/rabbitmq

  redis:
    <<: *server
    image: redis:7
    command: >-
      redis-server /secrets/redis.conf
      --appendonly yes --appendfsync everysec --maxmemory 1gb --maxmemory-policy noeviction
    volumes:
      - secrets:/secrets:ro
      - redis:/data

  postgres:
    <<: *server
    image: postgres:17
    environment:
      POSTGRES_USER: notify
      POSTGRES_PASSWORD_FILE: /secrets/archive-password
    volumes:
      - secrets:/secrets:ro
      - postgres:/var/lib/postgresql/data

volumes:
  config:
  postgres:
  rabbitmq:
  redis:
  sandbox:
  secrets:
  state:
