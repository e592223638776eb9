# Alerts about Notify. severity "page" wakes somebody up, "ticket" is for the next working day.
# ops/runbooks/set-up-alerts.md installs this file, and the runbooks behind "runbook_url".
# Thresholds carry their reason. A cause has a shorter "for" than its effects, so that
# alertmanager.yml can mute them before they page.
#
#     promtool check rules notify.rules.yml
#
# What all processes of a site show is added up or compared, so that it does not matter on which
# host a worker, an archiver or an exporter runs. An exporter that does not reach a server leaves
# out what it would have told: the alert about that server fires, and not twenty others.
groups:
  - name: notify-delivery
    rules:
      # Published each minute: three missed in a row, and two minutes of patience for a restart.
      # Behind a large batch a heartbeat waits its turn: where what is not urgent is delivered, the
      # deliveries are the better sign of life.
      - alert: NotifyHeartbeatSilent
        expr: >-
          time() - max by (channel, priority) (notify_heartbeat_last_success_timestamp_seconds{priority="urgent"}) > 180
          or (time() - max by (channel, priority) (notify_heartbeat_last_success_timestamp_seconds{priority!="urgent"}) > 180
          unless on (channel, priority)
          sum by (channel, priority) (increase(notify_notifications_total{done="delivered"}[5m])) > 0)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: no heartbeat came through"
          description: >-
            Each minute a heartbeat is published to the queue of {{ $labels.channel }}
            {{ $labels.priority }}; for five minutes none has come through queue, worker, claim and
            limit. Notifications do not either.
          runbook_url: "{{ $externalURL }}/user/notify/heartbeat-silent.md"

      # More than one in twenty, and more than five: a single slow gateway answer is not a trend.
      # Lateness is counted on delivery, so what goes out after an outage counts when all is well
      # again. Hence it only fires while late ones still arrive and urgent ones still wait.
      - alert: NotifyUrgentLate
        expr: >-
          sum by (channel) (increase(notify_delivery_seconds_count{priority="urgent"}[10m]))
          - sum by (channel) (increase(notify_delivery_seconds_bucket{priority="urgent",le="60.0"}[10m])) > 5
          unless on (channel)
          sum by (channel) (increase(notify_delivery_seconds_bucket{priority="urgent",le="60.0"}[10m]))
          >= on (channel) sum by (channel) (increase(notify_delivery_seconds_count{priority="urgent"}[10m])) * 0.95
          and on (channel)
          sum by (channel) (increase(notify_delivery_seconds_count{priority="urgent"}[2m]))
          - sum by (channel) (increase(notify_delivery_seconds_bucket{priority="urgent",le="60.0"}[2m])) > 0.5
          unless on (channel)
          (max by (channel) (notify_queue_messages{role="work",priority="urgent"}) == 0
          unless on () max(notify_queue_messages{role="delay",priority="urgent"}) > 0)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.channel }}: urgent notifications take more than a minute"
          description: >-
            Of the urgent notifications of {{ $labels.channel }} delivered within ten minutes,
            {{ $value | printf "%.0f" }} took longer than a minute since they were published. A code
            that comes too late is worth nothing.
          runbook_url: "{{ $externalURL }}/user/notify/urgent-late.md"

      # Urgent ones are taken within a second; normal ones may wait for what a program sends at once.
      # A text that fails is not tried again when four hours have passed (retry.give_up_after).
      - alert: NotifyQueueOld
        expr: max by (channel, priority) (notify_queue_oldest_age_seconds{role="work",priority="urgent"}) > 120
        for: 3m
        labels: {severity: page}
        annotations: &old
          summary: "{{ $labels.channel }} {{ $labels.priority }}: messages wait for {{ $value | humanizeDuration }}"
          description: >-
            The message that was taken last from the queue of {{ $labels.channel }}
            {{ $labels.priority }} had waited for so long, and others stand behind it.
          runbook_url: "{{ $externalURL }}/user/notify/queue-old.md"
      - alert: NotifyQueueOld
        expr: >-
          max by (channel, priority) (notify_queue_oldest_age_seconds{role="work",priority="normal"}) > 3600
          or max by (channel, priority) (notify_queue_oldest_age_seconds{role="work",priority="bulk"}) > 14400
        for: 10m
        labels: {severity: ticket}
        annotations: *old

      - alert: NotifyQueueGrows
        expr: >-
          max by (channel, priority) (notify_queue_messages{role="work",state="ready"}) > 1000
          and max by (channel, priority) (deriv(notify_queue_messages{role="work",state="ready"}[15m])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: {{ $value | humanize }} messages wait, and there are more and more"
          description: >-
            More is published to the queue of {{ $labels.channel }} {{ $labels.priority }} than its
            workers deliver, for half an hour now.
          runbook_url: "{{ $externalURL }}/user/notify/queue-grows.md"

      # A restart takes seconds; a worker that is paused says so itself.
      - alert: NotifyNoConsumer
        expr: >-
          max by (channel, priority) (notify_queue_consumers{role="work"}) == 0
          unless on (channel, priority) min by (channel, priority) (notify_paused) == 1
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: nobody takes from the queue"
          description: >-
            No worker consumes the queue of {{ $labels.channel }} {{ $labels.priority }}. What is
            published is safe there, and is not delivered.
          runbook_url: "{{ $externalURL }}/user/notify/no-consumer.md"

      # Longer than the longest time for which a breaker stays open by default (two minutes).
      - alert: NotifyWorkerPaused
        expr: min by (channel, priority) (notify_paused) == 1
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: all workers are paused"
          description: >-
            The workers of {{ $labels.channel }} {{ $labels.priority }} take nothing on purpose:
            Redis does not answer, or no provider of the channel can be used.
          runbook_url: "{{ $externalURL }}/user/notify/worker-paused.md"

      - alert: NotifyProviderDown
        expr: max by (channel, provider) (notify_breaker_open) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.channel }}: provider {{ $labels.provider }} counts as down"
          description: >-
            The breaker of {{ $labels.provider }} has been open or half open for five minutes: most
            sends to it fail. Other providers of {{ $labels.channel }} have its share, if there are
            any.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"

      # Retries are not steps that fail: this is Redis or RabbitMQ, seen from the worker.
      - alert: NotifyOutcomesHeld
        expr: min_over_time(notify_held[5m]) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: {{ $value }} outcomes cannot be written"
          description: >-
            A worker holds messages whose outcome is known and can neither be written to Redis nor
            published to RabbitMQ. When all of its threads do, it delivers nothing.
          runbook_url: "{{ $externalURL }}/user/notify/outcomes-held.md"

      # A text more or less is an accident; six in a quarter of an hour are a cause.
      - alert: NotifyUnknownOutcomes
        expr: sum by (channel) (increase(notify_attempts_total{outcome="unknown"}[15m])) > 5
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.channel }}: {{ $value | printf \"%.0f\" }} sends with an unknown outcome"
          description: >-
            Requests to providers of {{ $labels.channel }} ended without an answer: they may have
            arrived. What follows is the channel's send.unknown.
          runbook_url: "{{ $externalURL }}/user/notify/unknown-outcomes.md"

  - name: notify-dead-letters
    rules:
      - alert: NotifyArchiverStopped
        expr: >-
          max(notify_queue_consumers{role="dead"}) == 0
          unless on () max(notify_archive_up) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "nobody archives dead letters"
          description: >-
            Nothing consumes the queue notify.dead. Dead letters are safe there, cannot be found or
            sent again, and fill RabbitMQ's disk.
          runbook_url: "{{ $externalURL }}/user/notify/archiver-stopped.md"

      - alert: NotifyArchiveAway
        expr: max(notify_archive_up) == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the archive cannot be used"
          description: >-
            The archiver cannot write to its database. Dead letters stay in RabbitMQ until it can;
            nothing is lost, and nothing can be looked up or sent again.
          runbook_url: "{{ $externalURL }}/user/notify/archive-away.md"

      # A batch takes less than a second, and a thousand letters a second pass.
      - alert: NotifyArchiverLate
        expr: >-
          max(notify_archive_oldest_waiting_seconds) > 300
          or max(notify_queue_messages{role=~"dead|receipts",state="ready"}) > 5000
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "dead letters or receipts wait to be archived"
          description: >-
            The archiver is more than five minutes or 5,000 letters behind: its database is slow,
            or more dies than it can store.
          runbook_url: "{{ $externalURL }}/user/notify/archiver-late.md"

      # The archiver empties the stream five times a second. Records that wait while it moves none
      # are stuck, however few they are; 20,000 are a tenth of the room that they have as shipped.
      - alert: NotifyRecordsWait
        expr: >-
          max(notify_records_waiting) > 20000
          or (max(notify_records_waiting) > 0 and sum(increase(notify_records_moved_total[5m])) == 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "records wait to be archived"
          description: >-
            What was sent is not found by its recipient yet, and its receipts and callbacks wait.
            Sending goes on.
          runbook_url: "{{ $externalURL }}/user/notify/records-wait.md"

      - alert: NotifyRecordsDropped
        expr: sum(increase(notify_records_dropped_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "records of sent notifications are lost"
          description: >-
            More records waited for the archiver than archive.max_backlog allows. Those notifications
            were sent, but will not be found by their recipients, and get no receipts or callbacks.
          runbook_url: "{{ $externalURL }}/user/notify/records-wait.md"

      # A provider that reports nothing but bounces may be silent for good reasons. The offset
      # gives the receipts of a sudden batch time to come.
      - alert: NotifyReceiptsSilent
        expr: >-
          sum by (channel, provider) (increase(notify_attempts_total{outcome="sent"}[50m] offset 10m)) > 20
          and sum by (channel, provider) (increase(notify_receipts_total{state="delivered"}[1d])) > 0
          unless sum by (channel, provider) (increase(notify_receipts_total[1h])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "no receipts from {{ $labels.provider }}"
          description: >-
            The provider takes notifications and has reported nothing about them for an hour. Either
            its receipts do not reach us, or it does not deliver.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-silent.md"

      # A callback is published within a second.
      - alert: NotifyCallbacksWait
        expr: max(notify_callbacks_oldest_waiting_seconds) > 900
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "callbacks are not published"
          description: >-
            An application is not told what became of its notifications: callbacks.toml lacks its
            name or has an error, or RabbitMQ does not take the callbacks.
          runbook_url: "{{ $externalURL }}/user/notify/callbacks-wait.md"

      # Recipients who want nothing are no failure, and neither is what somebody cancelled.
      - alert: NotifyDeadLetters
        expr: >-
          sum by (channel) (increase(notify_dead_letters_total{reason!~"suppressed|endpoint_disabled|cancelled"}[15m])) > 20
          unless on (channel)
          sum by (channel) (increase(notify_dead_letters_total{reason!~"suppressed|endpoint_disabled|cancelled"}[15m]))
          < on (channel) sum by (channel) (increase(notify_notifications_total{done="delivered"}[15m])) / 19
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.channel }}: {{ $value | printf \"%.0f\" }} dead letters in 15 minutes"
          description: >-
            More than one in twenty notifications of {{ $labels.channel }} could not be delivered.
            "notify dead count --by reason" says why.
          runbook_url: "{{ $externalURL }}/user/notify/dead-letters.md"

      # Each of these says that something is broken or that somebody publishes what he should not.
      - alert: NotifyUnexpectedLetters
        expr: >-
          sum by (reason) (increase(notify_dead_letters_total{reason=~"conflict|poison|unroutable|unparseable|invalid|internal_error|delivery_limit|ledger_lost|other"}[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "dead letters with the reason {{ $labels.reason }}"
          description: >-
            Within an hour letters were archived that should not exist. Their reason,
            {{ $labels.reason }}, has a paragraph in the runbook.
          runbook_url: "{{ $externalURL }}/user/notify/unexpected-letters.md"

  - name: notify-servers
    rules:
      # Full, Redis refuses writes, and without a claim nothing is sent.
      - alert: NotifyRedisMemory
        expr: max(notify_redis_memory_used_bytes / (notify_redis_memory_max_bytes > 0)) > 0.7 <= 0.9
        for: 5m
        labels: {severity: ticket}
        annotations: &memory
          summary: "Redis has used {{ $value | humanizePercentage }} of its memory"
          description: >-
            The ledger fills Redis's memory. At 100 % Redis takes no writes, and no notification is
            sent.
          runbook_url: "{{ $externalURL }}/user/notify/redis-memory.md"
      - alert: NotifyRedisMemory
        expr: max(notify_redis_memory_used_bytes / (notify_redis_memory_max_bytes > 0)) > 0.9
        for: 1m
        labels: {severity: page}
        annotations: *memory

      - alert: NotifyRedisEvicts
        expr: sum(increase(notify_redis_evicted_keys_total[15m])) > 0
        labels: {severity: page}
        annotations:
          summary: "Redis throws keys away"
          description: >-
            Redis has evicted keys, so its maxmemory-policy is not noeviction. The ledger may have
            forgotten deliveries: repeats are possible.
          runbook_url: "{{ $externalURL }}/user/notify/redis-evicts.md"

      - alert: NotifyRedisDown
        expr: max(notify_redis_up) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Redis does not answer"
          description: >-
            No exporter reaches Redis. Without claims nothing is sent; messages wait in RabbitMQ.
          runbook_url: "{{ $externalURL }}/user/notify/redis-down.md"

      - alert: NotifyLedgerLostKeys
        expr: sum(increase(notify_ledger_losses_total[1h])) > 0
        labels: {severity: page}
        annotations:
          summary: "the ledger has lost records"
          description: >-
            Redis does not have all that it had acknowledged: it was flushed, restored, or failed
            over to a replica that lagged. Notifications delivered before may be delivered again if
            somebody publishes them again.
          runbook_url: "{{ $externalURL }}/user/notify/ledger-lost-keys.md"

      - alert: NotifyBrokerDown
        expr: max(notify_broker_up) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "RabbitMQ does not answer"
          description: >-
            No exporter reaches the management API of any RabbitMQ node. If RabbitMQ is down, nothing
            can be published or delivered.
          runbook_url: "{{ $externalURL }}/user/notify/broker-down.md"

      - alert: NotifyBrokerAlarm
        expr: max by (node, kind) (notify_broker_alarm) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }}: {{ $labels.kind }} alarm"
          description: >-
            RabbitMQ is short of {{ $labels.kind }} on {{ $labels.node }} and reads from no publisher
            until that is over. Retries and dead letters cannot be published either.
          runbook_url: "{{ $externalURL }}/user/notify/broker-alarm.md"

      # The short window ends it soon after the last failure; a heartbeat is tried every minute.
      - alert: NotifyPublishingFails
        expr: >-
          sum by (outcome) (increase(notify_publishes_total{outcome!="confirmed"}[5m])) > 5
          and sum by (outcome) (increase(notify_publishes_total{outcome!="confirmed"}[2m])) > 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "publishes end as {{ $labels.outcome }}"
          description: >-
            Notify's own processes publish retries, dead letters, heartbeats and schedules that
            RabbitMQ does not confirm: {{ $labels.outcome }}.
          runbook_url: "{{ $externalURL }}/user/notify/publishing-fails.md"

      # A message that moves on is held back for milliseconds.
      - alert: NotifyDelayQueueStuck
        expr: max by (queue) (min_over_time(notify_queue_messages{state="held_back"}[5m])) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.queue }}: {{ $value }} messages cannot leave"
          description: >-
            RabbitMQ cannot dead-letter messages of {{ $labels.queue }} to where they belong: an
            exchange, a binding or a queue is missing or full. On the delay queues these are
            retries that do not come back.
          runbook_url: "{{ $externalURL }}/user/notify/delay-queue-stuck.md"

      - alert: NotifyQueueMissing
        expr: max by (queue, channel, priority) (notify_queue_missing) == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.queue }} does not exist"
          description: >-
            A queue of the topology is missing. Publishes to it are refused; "notify queues
            declare" creates it.
          runbook_url: "{{ $externalURL }}/user/notify/queue-missing.md"

  - name: notify-schedules
    rules:
      - alert: NotifyNoLeader
        expr: sum(notify_beat_leading) == 0 or absent(notify_beat_leading)
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "no beat leads"
          description: >-
            No schedule fires. Either no beat runs, or none gets the lock in Redis.
          runbook_url: "{{ $externalURL }}/user/notify/beat-without-leader.md"

      # While the lead changes hands both may show it for a moment.
      - alert: NotifyTwoLeaders
        expr: sum(notify_beat_leading) > 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} beats lead at once"
          description: >-
            Each of them fires every schedule. The ids of occurrences keep them from being
            delivered twice; whatever lets two hold one lock may do other harm.
          runbook_url: "{{ $externalURL }}/user/notify/two-leaders.md"

      # An hour, so that what a beat counts at once after a long absence is seen as an increase.
      - alert: NotifyScheduleLate
        expr: >-
          sum(increase(notify_schedule_lag_seconds_count[1h]))
          - sum(increase(notify_schedule_lag_seconds_bucket{le="60.0"}[1h])) > 0.5
        labels: {severity: ticket}
        annotations:
          summary: "schedules fire more than a minute late"
          description: >-
            {{ $value | printf "%.0f" }} occurrences within an hour were published more than a minute
            after their planned instant.
          runbook_url: "{{ $externalURL }}/user/notify/schedule-late.md"

      - alert: NotifyScheduleMisfired
        expr: sum by (outcome) (increase(notify_schedule_occurrences_total{outcome=~"missed|failed"}[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "occurrences of schedules: {{ $labels.outcome }}"
          description: >-
            Planned instants within the last hour have passed without a notification.
          runbook_url: "{{ $externalURL }}/user/notify/schedule-misfired.md"

      - alert: NotifyScheduleQuarantined
        expr: max(notify_schedules{state="quarantined"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} schedules are set aside"
          description: >-
            Schedules that cannot be used fire no more, so that they do not stop the others.
          runbook_url: "{{ $externalURL }}/user/notify/schedule-quarantined.md"

      # What the copy has and Redis has not, where Redis does not know that copy any more.
      - alert: NotifySchedulesLost
        expr: max(notify_schedules{state="lost"}) > 0
        labels: {severity: page}
        annotations:
          summary: "Redis has lost {{ $value }} schedules"
          description: >-
            They fire no more. On the host of the beat: notify schedule apply --copy --yes
          runbook_url: "{{ $externalURL }}/user/notify/schedules.md"

      - alert: NotifyClockSkew
        expr: max by (instance) (abs(notify_beat_clock_skew_seconds)) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: the clock differs from Redis's by {{ $value | humanizeDuration }}"
          description: >-
            Schedules fire by the beat's clock and leases end by Redis's. One of both is wrong.
          runbook_url: "{{ $externalURL }}/user/notify/clock-skew.md"

  - name: notify-api
    rules:
      # While one host's API answers, the others are left to NotifyProcessDown.
      - alert: NotifyApiDown
        expr: max(up{job="notify",process="api"}) == 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "no HTTP API answers"
          description: >-
            Applications cannot send by HTTP, providers cannot post their receipts, and the console
            is away. What was accepted before is still delivered.
          runbook_url: "{{ $externalURL }}/user/notify/api-down.md"

      # One in twenty, and more than five. By route, so that many lookups do not hide that every
      # send fails. The short window ends it soon after the last failure.
      - alert: NotifyApiErrors
        expr: >-
          sum by (method, route) (increase(notify_http_requests_total{app="api",route!="/health",status=~"5.."}[10m])) > 5
          > sum by (method, route) (increase(notify_http_requests_total{app="api"}[10m])) / 20
          and sum by (method, route) (increase(notify_http_requests_total{app="api",status=~"5.."}[2m])) > 0
        for: 6m
        labels: {severity: page}
        annotations:
          summary: "the API fails {{ $labels.method }} {{ $labels.route }}"
          description: >-
            Within ten minutes the API answered {{ $value | printf "%.0f" }} such requests with a
            status from 500 on. What their senders do not send again may never go out.
          runbook_url: "{{ $externalURL }}/user/notify/api-errors.md"

      # An answer takes milliseconds, and that to a full batch less than a second.
      - alert: NotifyApiSlow
        expr: >-
          sum by (route) (increase(notify_http_request_seconds_count{app="api"}[10m]))
          - sum by (route) (increase(notify_http_request_seconds_bucket{app="api",le="1.0"}[10m])) > 5
          > sum by (route) (increase(notify_http_request_seconds_count{app="api"}[10m])) / 20
        for: 6m
        labels: {severity: ticket}
        annotations:
          summary: "the API takes more than a second for {{ $labels.route }}"
          description: >-
            More than one in twenty such requests were slow, {{ $value | printf "%.0f" }} within ten
            minutes. Applications wait, and some providers give up on a receipt sooner.
          runbook_url: "{{ $externalURL }}/user/notify/api-errors.md"

      # Two weeks are enough to get a new key into an application. The doctor warns as early.
      - alert: NotifyApiKeyExpires
        expr: min by (application) (notify_api_key_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "an API key of {{ $labels.application }} expires within two weeks, or has expired"
          description: >-
            From then on the API refuses every request with that key. The alert ends when the key
            is revoked.
          runbook_url: "{{ $externalURL }}/user/notify/api-key-expires.md"

  - name: notify-processes
    rules:
      # If no other process does its work, the alert about that work comes first and mutes this one.
      - alert: NotifyProcessDown
        expr: up{job="notify"} == 0
        for: 4m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.process }} on {{ $labels.instance }} does not answer"
          description: >-
            Prometheus cannot scrape this process: it does not run, hangs, or its port is taken by
            another.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      - alert: NotifyNothingScraped
        expr: absent(up{job="notify"})
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Prometheus has no target of Notify"
          description: >-
            There is no target with the job "notify": all other alerts are blind.
          runbook_url: "{{ $externalURL }}/user/notify/nothing-scraped.md"

      # The watchdog ends what does not deliver, and systemd starts it again: once is its job.
      - alert: NotifyProcessRestarts
        expr: changes(process_start_time_seconds{job="notify"}[15m]) > 2
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.process }} on {{ $labels.instance }} starts again and again"
          description: >-
            It was started {{ $value }} times more within 15 minutes. Its log says whether it
            crashed, or gave itself up because it could not deliver.
          runbook_url: "{{ $externalURL }}/user/notify/process-restarts.md"

      # A rolling deployment is over in half an hour.
      - alert: NotifyVersionsDiffer
        expr: count(count by (version, config) (notify_build_info)) > 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "processes run {{ $value }} different versions or configurations"
          description: >-
            Version, channels or retry delays differ between processes: a deployment did not reach all of
            them, or a configuration was changed and not loaded everywhere.
          runbook_url: "{{ $externalURL }}/user/notify/versions-differ.md"

      - alert: NotifyExporterBlind
        expr: time() - max(notify_exporter_last_look_timestamp_seconds) > 120 or absent(notify_exporter_last_look_timestamp_seconds)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "no exporter looks at RabbitMQ and Redis"
          description: >-
            No exporter has looked for four minutes: the alerts about queues, heartbeats, RabbitMQ
            and Redis are blind, and no heartbeat is published.
          runbook_url: "{{ $externalURL }}/user/notify/exporter-blind.md"

  - name: notify-inhibition
    rules:
      # Effects outlast their cause: after an outage the next heartbeat takes up to two minutes to
      # show. If the cause itself muted them, they would page just when all is well again.
      - alert: NotifyInhibitor
        expr: >-
          max by (cause, channel, priority) (label_replace(
          max_over_time(ALERTS{alertname=~"Notify.+",alertstate="firing",severity="page"}[3m]),
          "cause", "$1", "alertname", "(.+)"))
        labels: {severity: none}
        annotations:
          summary: "the effects of {{ $labels.cause }} are muted"
          description: >-
            This alert is for Alertmanager's inhibition rules and should reach nobody. It fires
            with each page, and for three minutes longer.
          runbook_url: "{{ $externalURL }}/user/notify/set-up-alerts.md"
