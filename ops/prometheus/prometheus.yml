# Scrape configuration for Notify's processes. Copy the parts that you need into your own file.
global:
  scrape_interval: 15s
  # The intervals must be shorter than the alerts' "for" durations.
  evaluation_interval: 15s

rule_files:
  - notify.rules.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]

scrape_configs:
  # The alerts depend on the job's name and on the label "process", which appears in their texts.
  # The ports follow metrics.first_port of notify.toml; a second worker of a kind on a host
  # ("notify-worker@urgent.2") uses that port plus 20. Processes serve their metrics on 127.0.0.1
  # (metrics.address): run Prometheus on the same host, or set an address that it can reach.
  - job_name: notify
    static_configs:
      - targets: ["127.0.0.1:9464"]
        labels: {process: worker-urgent}
      - targets: ["127.0.0.1:9465"]
        labels: {process: worker-normal}
      - targets: ["127.0.0.1:9466"]
        labels: {process: archiver}
      - targets: ["127.0.0.1:9467"]
        labels: {process: beat}
      - targets: ["127.0.0.1:9468"]
        labels: {process: exporter}
      # Leave this out for a host that runs no API.
      - targets: ["127.0.0.1:9475"]
        labels: {process: api}
      # If you run separate workers for each channel: 9469 for sms-urgent, then sms-normal,
      # email-urgent, email-normal, webhook-urgent and webhook-normal. The urgent workers of
      # person, push, inbox and whatsapp have 9476, 9478, 9480 and 9482, and their normal workers
      # the next port.
      # - targets: ["127.0.0.1:9469"]
      #   labels: {process: worker-sms-urgent}
