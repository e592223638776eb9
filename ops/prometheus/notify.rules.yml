# Alerts for Notify. Severity "page" needs an immediate response; "ticket" is for the next working day.
# ops/runbooks/set-up-alerts.md installs this file, and the runbooks that "runbook_url" links to.
# Comments explain the thresholds. A cause has a shorter "for" than its effects, so that
# alertmanager.yml can inhibit them before they page.
#
# Conditions with one remedy share an alert and its runbook. The label "problem" tells them apart.
#
#     promtool check rules notify.rules.yml
#
# The rules aggregate over all processes of a deployment, so it does not matter which host runs a worker,
# an archiver or an exporter. An exporter that cannot reach a server omits that server's metrics, so that
# only the alert for that server fires. done="delivered" counts messages that a provider accepted.
groups:
  - name: notify-delivery
    rules:
      # One heartbeat per minute: allow three missed in a row, plus two minutes for a restart. A
      # heartbeat can wait behind a large batch, so on non-urgent queues sent notifications also count
      # as a sign of life. A paused queue gets no heartbeats, which does not matter while it is empty.
      # A new exporter knows of no heartbeat, so the three minutes then count from its start.
      - alert: NotifySendingLate
        expr: >-
          (time() - max by (channel, priority) (notify_heartbeat_last_success_timestamp_seconds{priority="urgent"}) > 180
          or (time() - max by (channel, priority) (notify_heartbeat_last_success_timestamp_seconds{priority!="urgent"}) > 180
          unless on (channel, priority)
          sum by (channel, priority) (increase(notify_notifications_total{done="delivered"}[5m])) > 0))
          unless on (channel, priority) (min by (channel, priority) (notify_paused) == 1
          and sum by (channel, priority) (notify_queue_messages{role="work"}) == 0)
          unless on (channel, priority) (max by (channel, priority) (notify_heartbeat_last_success_timestamp_seconds) == 0
          and on () time() - min(process_start_time_seconds{job="notify",process="exporter"}) <= 180)
        for: 2m
        labels: {severity: page, problem: heartbeat}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: heartbeats are not getting through"
          description: >-
            No heartbeat has passed through the {{ $labels.channel }} {{ $labels.priority }} queue,
            worker, claim and rate limit for five minutes. Notifications are not getting through either.
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"

      # More than 5% and more than five, so that one slow response does not page. Latency is recorded
      # when a notification is sent, which after an outage is when all is well again. The alert
      # therefore fires only while late notifications are still being sent and urgent ones are still
      # waiting.
      - alert: NotifySendingLate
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
        labels: {severity: page, problem: latency}
        annotations:
          summary: "{{ $labels.channel }}: urgent notifications take more than a minute"
          description: >-
            In the last ten minutes, {{ $value | printf "%.0f" }} urgent {{ $labels.channel }}
            notifications took more than a minute from publishing until a provider accepted them.
            One-time codes may arrive too late to be used.
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"

      # Urgent messages are normally taken within a second; normal ones may wait behind a burst. A
      # failing SMS is not retried after four hours (retry.give_up_after).
      - alert: NotifySendingLate
        expr: max by (channel, priority) (notify_queue_oldest_age_seconds{role="work",priority="urgent"}) > 120
        for: 3m
        labels: {severity: page, problem: age}
        annotations: &old
          summary: "{{ $labels.channel }} {{ $labels.priority }}: messages wait for {{ $value | humanizeDuration }}"
          description: >-
            The message most recently taken from the {{ $labels.channel }} {{ $labels.priority }} queue
            had waited this long, and more messages are waiting.
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"
      - alert: NotifySendingLate
        expr: >-
          max by (channel, priority) (notify_queue_oldest_age_seconds{role="work",priority="normal"}) > 3600
          or max by (channel, priority) (notify_queue_oldest_age_seconds{role="work",priority="bulk"}) > 14400
        for: 10m
        labels: {severity: ticket, problem: age}
        annotations: *old

      - alert: NotifySendingLate
        expr: >-
          max by (channel, priority) (notify_queue_messages{role="work",state="ready"}) > 1000
          and max by (channel, priority) (deriv(notify_queue_messages{role="work",state="ready"}[15m])) > 0
        for: 15m
        labels: {severity: ticket, problem: growth}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: {{ $value | humanize }} messages are waiting, and the queue is growing"
          description: >-
            For half an hour, messages have been published to the {{ $labels.channel }}
            {{ $labels.priority }} queue faster than its workers send them.
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"

      # Longer than a breaker stays open by default (at most two minutes). A queue can stay paused after an
      # outage until the next message comes, so an empty one pages nobody.
      - alert: NotifyWorkerPaused
        expr: >-
          min by (channel, priority) (notify_paused) == 1
          unless on (channel, priority) sum by (channel, priority) (notify_queue_messages{role="work"}) == 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: all workers are paused"
          description: >-
            The {{ $labels.channel }} {{ $labels.priority }} workers have stopped consuming because
            Redis is unavailable or no provider of the channel can be used.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"

      # Workers derive these three gauges from the providers' streaks and breakers, so they need no volume.
      - alert: NotifyProviderDown
        expr: max by (channel) (notify_channel_down) == 1
        for: 2m
        labels: {severity: page, problem: channel}
        annotations:
          summary: "{{ $labels.channel }}: no provider works"
          description: >-
            For two minutes, every {{ $labels.channel }} provider has been failing or out of use.
            "notify providers" shows since when, and the last error code.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"
      - alert: NotifyProviderDown
        expr: max by (channel, provider) (notify_purpose_down) == 1
        for: 2m
        labels: {severity: page, problem: purpose}
        annotations:
          summary: "{{ $labels.channel }}: the messages for {{ $labels.provider }} have no provider"
          description: >-
            {{ $labels.provider }} is failing or out of use, and so is every other provider for one of its
            categories, applications, countries or devices. Those messages wait or fail.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"
      - alert: NotifyProviderDown
        expr: max by (channel, provider) (notify_provider_failing) == 1
        for: 5m
        labels: {severity: ticket, problem: failing}
        annotations:
          summary: "{{ $labels.channel }}: provider {{ $labels.provider }} is failing"
          description: >-
            For five minutes, {{ $labels.provider }} has been failing for all messages, or for one sender or
            destination. Other {{ $labels.channel }} providers get those messages first, if there are any.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"

      # Each success ends a streak, so this finds a refused campaign beside login codes that get through.
      # The failures of webhooks come from the recipients' own servers.
      - alert: NotifyProviderDown
        expr: >-
          (sum by (channel, provider)
          (increase(notify_attempts_total{channel!="webhook",reason=~"provider_(denied|refused|error)"}[30m])) >= 20)
          / sum by (channel, provider) (increase(notify_attempts_total[30m])) > 0.5
        for: 5m
        labels: {severity: ticket, problem: refusals}
        annotations:
          summary: "{{ $labels.channel }}: {{ $labels.provider }} refuses {{ $value | humanizePercentage }} of the attempts"
          description: >-
            In the last half hour, {{ $labels.provider }} has refused at least 20 attempts, and more than half
            of all. The cause can be the account, a sender, a template or a destination.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"

      # A single unknown outcome is chance; six in 15 minutes have a common cause.
      - alert: NotifyUnknownOutcomes
        expr: sum by (channel) (increase(notify_attempts_total{outcome="unknown"}[15m])) > 5
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.channel }}: {{ $value | printf \"%.0f\" }} sends with an unknown outcome"
          description: >-
            Requests to {{ $labels.channel }} providers ended without a response, so the notifications
            may have arrived. The channel's send.unknown setting decides what happens next.
          runbook_url: "{{ $externalURL }}/user/notify/dead-letters.md"

      # A country's series begins with its first capped SMS, in which increase() sees nothing.
      - alert: NotifyCapped
        expr: >-
          sum by (country) (increase(notify_sms_capped_total[15m])) > 0
          or sum by (country) (notify_sms_capped_total
          unless last_over_time(notify_sms_capped_total[1h] offset 15m)) > 0
        labels: {severity: ticket, problem: country}
        annotations:
          summary: "messages to phone numbers in {{ $labels.country }} are capped"
          description: >-
            A cap for a country or prefix is reached, by SMS pumping or by real traffic. Further SMS
            or WhatsApp messages to those numbers become dead letters, including real users' login codes.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"

      # A channel's series begins with its first capped message, too.
      - alert: NotifyCapped
        expr: >-
          sum by (channel) (increase(notify_flood_capped_total[15m])) > 0
          or sum by (channel) (notify_flood_capped_total
          unless last_over_time(notify_flood_capped_total[1h] offset 15m)) > 0
        labels: {severity: ticket, problem: flood}
        annotations:
          summary: "{{ $labels.channel }}: a flood to a recipient is capped"
          description: >-
            A recipient is sent more than the channel's throttle allows, perhaps by an application in
            a loop. The excess becomes dead letters, including messages that the recipient wants.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"

      # At least 10, and more than a twentieth of the provider's SMS, so that a large campaign's few
      # blocks raise nothing. "unless ... offset" counts a new series in full.
      - alert: NotifyCapped
        expr: >-
          sum by (channel, provider) (
            (notify_blocked_receipts_total{channel="sms"} unless last_over_time(notify_blocked_receipts_total{channel="sms"}[1h] offset 15m))
            or increase(notify_blocked_receipts_total{channel="sms"}[15m])
          ) >= 10
          unless sum by (channel, provider) (increase(notify_attempts_total{outcome="sent"}[15m])) / 20
          > sum by (channel, provider) (
            (notify_blocked_receipts_total{channel="sms"} unless last_over_time(notify_blocked_receipts_total{channel="sms"}[1h] offset 15m))
            or increase(notify_blocked_receipts_total{channel="sms"}[15m])
          )
        labels: {severity: ticket, problem: blocked}
        annotations:
          summary: "{{ $labels.provider }} blocks many SMS, which may be SMS pumping"
          description: >-
            The provider has blocked {{ $value | printf "%.0f" }} SMS in 15 minutes. They go to no other
            provider, so check whether they are an attack or real users' login codes.
          runbook_url: "{{ $externalURL }}/user/notify/provider-down.md"

      # A template's series begins with its first failure, in which increase() sees nothing.
      - alert: NotifyTemplateUnreadable
        expr: >-
          sum by (template) (increase(notify_unreadable_templates_total[15m])) > 0
          or sum by (template) (notify_unreadable_templates_total
          unless last_over_time(notify_unreadable_templates_total[1h] offset 15m)) > 0
        labels: {severity: ticket}
        annotations:
          summary: "a worker cannot read the template {{ $labels.template }}"
          description: >-
            Its files are invalid on a worker's host. Runs are sent with an earlier version, so the
            latest edit has no effect.
          runbook_url: "{{ $externalURL }}/user/notify/template-is-refused.md"

  - name: notify-dead-letters
    rules:
      - alert: NotifyArchiveAway
        expr: max(notify_archive_up) == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the archive is unavailable"
          description: >-
            The archiver cannot write to its database. Dead letters wait in RabbitMQ, and nothing can be
            searched or replayed. Receipts and callbacks are stalled too, so bounces suppress nobody and
            workflows send their fallback. Records are dropped beyond archive.max_backlog.
          runbook_url: "{{ $externalURL }}/user/notify/archive-away.md"

      - alert: NotifyArchiveRestored
        expr: max(notify_archive_restored) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the archive is empty, or older than Redis"
          description: >-
            Its volume is missing, or it was restored from a backup. Dead letters and inbox items are
            missing, and erased data may be back. Put the right archive in place, and then run "notify
            recover --yes".
          runbook_url: "{{ $externalURL }}/user/notify/restore-from-backup.md"

      # A commit normally takes less than a second, at about a thousand dead letters per second.
      - alert: NotifyArchiverLate
        expr: >-
          max(notify_archive_oldest_waiting_seconds) > 300
          or max(notify_queue_messages{role=~"dead|receipts|inbox|replies",state="ready"}) > 5000
        for: 10m
        labels: {severity: ticket, problem: queues}
        annotations:
          summary: "dead letters, receipts or inbox items are waiting to be archived"
          description: >-
            The archiver is more than five minutes or 5,000 messages behind. Its database is slow, or
            notifications fail faster than it can store them.
          runbook_url: "{{ $externalURL }}/user/notify/archive-away.md"

      # The archiver drains the stream every second or sooner, so any records that wait while it moves none
      # are stuck. 20,000 is a tenth of the default archive.max_backlog.
      - alert: NotifyArchiverLate
        expr: >-
          max(notify_records_waiting) > 20000
          or (max(notify_records_waiting) > 0 and sum(increase(notify_records_moved_total[5m])) == 0)
        for: 5m
        labels: {severity: ticket, problem: records}
        annotations:
          summary: "records are waiting to be archived"
          description: >-
            Recently sent notifications cannot be found by recipient yet, and their receipts and
            callbacks are delayed. Sending continues.
          runbook_url: "{{ $externalURL }}/user/notify/archive-away.md"

      - alert: NotifyArchiverLate
        expr: sum(increase(notify_records_dropped_total[15m])) > 0
        labels: {severity: ticket, problem: dropped}
        annotations:
          summary: "records of sent notifications were dropped"
          description: >-
            More records were waiting for the archiver than archive.max_backlog allows. Those
            notifications were sent, but cannot be found by recipient and get no receipts or callbacks.
          runbook_url: "{{ $externalURL }}/user/notify/archive-away.md"

      # A callback is normally published within a second.
      - alert: NotifyArchiverLate
        expr: max(notify_callbacks_oldest_waiting_seconds) > 900
        for: 5m
        labels: {severity: ticket, problem: callbacks}
        annotations:
          summary: "callbacks are not being published"
          description: >-
            An application is not told the results of its notifications. Its name is missing from
            callbacks.toml, that file has an error, or RabbitMQ does not accept the callbacks.
          runbook_url: "{{ $externalURL }}/user/notify/archive-away.md"

      # A provider that reports only bounces can be silent for good reasons. The offset gives the
      # receipts for a sudden batch time to arrive. An interim receipt says nothing about delivery.
      - alert: NotifyReceiptsMissed
        expr: >-
          sum by (channel, provider) (increase(notify_attempts_total{outcome="sent"}[50m] offset 10m)) > 20
          and sum by (channel, provider) (increase(notify_receipts_total{state="delivered"}[1d])) > 0
          unless sum by (channel, provider) (increase(notify_receipts_total{state!="pending"}[1h])) > 0
        for: 5m
        labels: {severity: ticket, problem: silence}
        annotations:
          summary: "no final receipts from {{ $labels.provider }}"
          description: >-
            The provider accepts notifications but has sent no final receipt for an hour. Either its
            receipts are not reaching Notify, or it is not delivering.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"

      # The series appears with the first such receipt, which increase() alone would miss. With
      # last_over_time, a gap in the scrapes does not make an old series look new.
      - alert: NotifyReceiptsMissed
        expr: >-
          sum by (channel, provider) (
            increase(notify_receipts_total{state="unlisted"}[1h]) > 0
            or (notify_receipts_total{state="unlisted"} unless last_over_time(notify_receipts_total{state="unlisted"}[1h] offset 1h))
          )
        labels: {severity: ticket, problem: status}
        annotations:
          summary: "{{ $labels.provider }} reports a status that its profile does not list"
          description: >-
            These receipts are stored but change nothing, so deliveries, failures or opt-outs may be
            missed. The archiver's log shows the status.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"

      # The series appears with the first such reply, which increase() alone would miss.
      - alert: NotifyReceiptsMissed
        expr: >-
          sum by (provider) (
            increase(notify_unreadable_replies_total[1h]) > 0
            or (notify_unreadable_replies_total unless last_over_time(notify_unreadable_replies_total[1h] offset 1h))
          )
        labels: {severity: ticket, problem: reply}
        annotations:
          summary: "{{ $labels.provider }} posts replies that Notify cannot read"
          description: >-
            A STOP among them suppresses nobody, and no application gets them. The API's log shows
            the cause.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"

      - alert: NotifyReceiptsMissed
        expr: >-
          sum by (channel, provider) (
            increase(notify_misdirected_receipts_total[1h]) > 0
            or (notify_misdirected_receipts_total unless last_over_time(notify_misdirected_receipts_total[1h] offset 1h))
          )
        labels: {severity: ticket, problem: account}
        annotations:
          summary: "{{ $labels.provider }} gets another provider's receipts"
          description: >-
            They change nothing, so deliveries, failures and opt-outs are missed. If both providers use
            one account, give them the same vendor_account. The archiver's log names both.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"

      # At least 10, and more than a tenth of at least 20 messages. A long SMS can have a receipt for
      # each part, so they must also be a tenth of the receipts. "unless ... offset" counts a new
      # series in full, whose first value increase() would miss.
      - alert: NotifyDeliveryRates
        expr: >-
          sum by (channel, provider) (
            (notify_receipts_total{state="undelivered"} unless last_over_time(notify_receipts_total{state="undelivered"}[1h] offset 1h))
            or increase(notify_receipts_total{state="undelivered"}[1h])
          ) >= 10
          > (sum by (channel, provider) (
            (notify_attempts_total{outcome="sent"} unless last_over_time(notify_attempts_total{outcome="sent"}[1h] offset 1h))
            or increase(notify_attempts_total{outcome="sent"}[1h])
          ) >= 20) / 10
          > sum by (channel, provider) (
            (notify_receipts_total{state=~"delivered|undelivered"} unless last_over_time(notify_receipts_total{state=~"delivered|undelivered"}[1h] offset 1h))
            or increase(notify_receipts_total{state=~"delivered|undelivered"}[1h])
          ) / 10
        for: 10m
        labels: {severity: ticket, problem: undelivered}
        annotations:
          summary: "more than 10% of the messages through {{ $labels.provider }} are undelivered"
          description: >-
            The provider accepts messages, but reported {{ $value | printf "%.0f" }} as undelivered in
            the last hour. They have no dead letters, and only some get a second try.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"

      # At least 3, and more than a fifth. Only a second try that arrived counts, since it shows that
      # the number was reachable.
      - alert: NotifyDeliveryRates
        expr: >-
          sum by (channel, provider) (
            (notify_second_tries_total{priority="urgent",outcome="delivered"} unless last_over_time(notify_second_tries_total{priority="urgent",outcome="delivered"}[1h] offset 1h))
            or increase(notify_second_tries_total{priority="urgent",outcome="delivered"}[1h])
          ) >= 3
          > sum by (channel, provider) (
            (notify_attempts_total{priority="urgent",outcome="sent"} unless last_over_time(notify_attempts_total{priority="urgent",outcome="sent"}[1h] offset 1h))
            or increase(notify_attempts_total{priority="urgent",outcome="sent"}[1h])
          ) / 5
        for: 5m
        labels: {severity: ticket, problem: second_tries}
        annotations:
          summary: "many urgent messages through {{ $labels.provider }} need a second try"
          description: >-
            In the last hour, another provider delivered {{ $value | printf "%.0f" }} urgent messages
            that {{ $labels.provider }} had reported as undelivered. They arrived late, and cost twice.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"

      # At least 3, and more than 0.3% of at least 20 messages. People complain hours after a send.
      - alert: NotifyDeliveryRates
        expr: >-
          sum by (channel, provider) (
            (notify_complaints_total unless last_over_time(notify_complaints_total[1h] offset 1d))
            or increase(notify_complaints_total[1d])
          ) >= 3
          > (sum by (channel, provider) (
            (notify_attempts_total{outcome="sent"} unless last_over_time(notify_attempts_total{outcome="sent"}[1h] offset 1d))
            or increase(notify_attempts_total{outcome="sent"}[1d])
          ) >= 20) * 0.003
        for: 10m
        labels: {severity: ticket, problem: complaints}
        annotations:
          summary: "more than 0.3% of the messages through {{ $labels.provider }} are reported as spam"
          description: >-
            There were {{ $value | printf "%.0f" }} complaints in the last day. Mailbox providers may
            filter all of your email, and the provider may suspend the account.
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"

      # Suppressed recipients and cancellations are not failures.
      - alert: NotifyDeadLetters
        expr: >-
          sum by (channel) (increase(notify_dead_letters_total{reason!~"suppressed|endpoint_disabled|cancelled"}[15m])) > 20
          unless on (channel)
          sum by (channel) (increase(notify_dead_letters_total{reason!~"suppressed|endpoint_disabled|cancelled"}[15m]))
          < on (channel) sum by (channel) (increase(notify_notifications_total{done="delivered"}[15m])) / 19
        labels: {severity: ticket, problem: many}
        annotations:
          summary: "{{ $labels.channel }}: {{ $value | printf \"%.0f\" }} dead letters in 15 minutes"
          description: >-
            More than 5% of {{ $labels.channel }} notifications failed permanently. "notify dead count
            --by reason" shows why.
          runbook_url: "{{ $externalURL }}/user/notify/dead-letters.md"

      # Each of these reasons indicates a bug, a broken setup or a misbehaving publisher.
      - alert: NotifyDeadLetters
        expr: >-
          sum by (reason) (increase(notify_dead_letters_total{reason=~"conflict|poison|unroutable|unparseable|invalid|internal_error|delivery_limit|ledger_lost|other"}[1h])) > 0
        labels: {severity: ticket, problem: unexpected}
        annotations:
          summary: "dead letters with the reason {{ $labels.reason }}"
          description: >-
            During the last hour, dead letters were archived with the unexpected reason
            {{ $labels.reason }}. The runbook explains it.
          runbook_url: "{{ $externalURL }}/user/notify/dead-letters.md"

  - name: notify-servers
    rules:
      - alert: NotifyRedisDown
        expr: max(notify_redis_up) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Redis is down"
          description: >-
            No exporter can reach Redis. Nothing is sent without a claim, so messages wait in RabbitMQ.
          runbook_url: "{{ $externalURL }}/user/notify/redis-down.md"
      - alert: NotifyRedisDown
        expr: min(notify_redis_writes_refused and notify_redis_up == 1) == 1
        for: 1m
        labels: {severity: page, problem: writes}
        annotations:
          summary: "Redis refuses writes"
          description: >-
            Its disk is full, it is a replica, or it lacks its replicas. Nothing is sent without a claim,
            so messages wait in RabbitMQ.
          runbook_url: "{{ $externalURL }}/user/notify/redis-down.md"

      # A full Redis rejects writes, and nothing is sent without a claim.
      - alert: NotifyRedisMemory
        expr: max(notify_redis_memory_used_bytes / (notify_redis_memory_max_bytes > 0)) > 0.7 <= 0.9
        for: 5m
        labels: {severity: ticket, problem: usage}
        annotations: &memory
          summary: "Redis has used {{ $value | humanizePercentage }} of its memory"
          description: >-
            The ledger is filling Redis's memory. At 100%, Redis rejects writes and no notification is
            sent.
          runbook_url: "{{ $externalURL }}/user/notify/redis-memory.md"
      - alert: NotifyRedisMemory
        expr: max(notify_redis_memory_used_bytes / (notify_redis_memory_max_bytes > 0)) > 0.9
        for: 1m
        labels: {severity: page, problem: usage}
        annotations: *memory

      # Paused workers wait for 1 MB, or for 5% of a small limit. Only this rule inhibits the effects,
      # because a Redis at 90% explains no other page.
      - alert: NotifyRedisMemory
        expr: >-
          count(notify_redis_memory_used_bytes / (notify_redis_memory_max_bytes > 0) > 0.95
          and notify_redis_memory_max_bytes - notify_redis_memory_used_bytes < 2 ^ 20) > 0
        for: 1m
        labels: {severity: page, problem: full}
        annotations:
          summary: "Redis is full"
          description: >-
            Redis rejects writes, so nothing is sent or scheduled. Messages wait in RabbitMQ.
          runbook_url: "{{ $externalURL }}/user/notify/redis-memory.md"

      - alert: NotifyRedisMemory
        expr: sum(increase(notify_redis_evicted_keys_total[15m])) > 0
        labels: {severity: page, problem: eviction}
        annotations:
          summary: "Redis is evicting keys"
          description: >-
            Redis has evicted keys, so its maxmemory-policy is not noeviction. The ledger may have lost
            entries, and duplicates are possible.
          runbook_url: "{{ $externalURL }}/user/notify/redis-memory.md"

      # A running archiver ends most holds by itself, so a short one pages nobody.
      - alert: NotifyRedisRestore
        expr: max(notify_consent_wait_seconds) > 0
        for: 5m
        labels: {severity: page, problem: hold}
        annotations:
          summary: "sending is on hold, because Redis was restored or has lost data"
          description: >-
            Redis may lack opt-outs and results, so only new urgent notifications are sent. "notify
            recover --yes" copies them from the archive, and ends the hold.
          runbook_url: "{{ $externalURL }}/user/notify/redis-restore.md"

      # Schedules that are in the backup copy but not in Redis, when Redis no longer knows that copy.
      - alert: NotifyRedisRestore
        expr: max(notify_schedules{state="lost"}) > 0
        labels: {severity: page, problem: schedules}
        annotations:
          summary: "Redis has lost {{ $value }} schedules"
          description: >-
            They no longer fire. On each host with a beat, run: notify recover --yes
          runbook_url: "{{ $externalURL }}/user/notify/redis-restore.md"

      # A ticket, because sending continues and a duplicate cannot be taken back. The two rules above
      # page if anything has stopped.
      - alert: NotifyRedisRestore
        expr: max(notify_redis_loss_unreviewed) == 1
        labels: {severity: ticket, problem: unreviewed}
        annotations:
          summary: "Redis was restored or has lost data, and duplicates are possible"
          description: >-
            Redis has lost acknowledged writes: it crashed, was flushed or restored, or failed over to a
            lagging replica. Find the cause. "notify recover --yes" repairs what is left, and ends this
            alert.
          runbook_url: "{{ $externalURL }}/user/notify/redis-restore.md"

      - alert: NotifyBrokerDown
        expr: max(notify_broker_up) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "RabbitMQ is down"
          description: >-
            No exporter can reach the management API of any RabbitMQ node. If AMQP is down too, nothing
            can be published or sent. If its disk is or was full, free space and restart RabbitMQ.
          runbook_url: "{{ $externalURL }}/user/notify/broker-down.md"

      # An election takes seconds. All queues of a node share one log, so they go down together.
      - alert: NotifyBrokerDown
        expr: count(min by (queue) (notify_queue_down) == 1) > 0
        for: 1m
        labels: {severity: page, problem: queues}
        annotations:
          summary: "RabbitMQ runs, but {{ $value }} of its queues are down"
          description: >-
            They neither accept nor deliver messages, usually because the disk is or was full. Free
            space, and then restart RabbitMQ. In a cluster, start the nodes that have stopped.
          runbook_url: "{{ $externalURL }}/user/notify/broker-down.md"

      - alert: NotifyBrokerAlarm
        expr: max by (node, kind) (notify_broker_alarm) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }}: {{ $labels.kind }} alarm"
          description: >-
            RabbitMQ is low on {{ $labels.kind }} on {{ $labels.node }} and blocks all publishers until
            the alarm clears. Retries and dead letters cannot be published either.
          runbook_url: "{{ $externalURL }}/user/notify/broker-down.md"

      # This indicates a Redis or RabbitMQ problem as seen by the worker, not provider retries.
      - alert: NotifyWritesFail
        expr: min_over_time(notify_held[5m]) > 0
        for: 1m
        labels: {severity: page, problem: outcomes}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: {{ $value }} outcomes cannot be stored"
          description: >-
            A worker is keeping messages whose outcome it can neither write to Redis nor publish to
            RabbitMQ. When it keeps as many as its concurrency, it sends nothing.
          runbook_url: "{{ $externalURL }}/user/notify/broker-down.md"

      # The short window resolves the alert soon after the last failure. A heartbeat is published every
      # minute.
      - alert: NotifyWritesFail
        expr: >-
          sum by (outcome) (increase(notify_publishes_total{outcome!="confirmed"}[5m])) > 5
          and sum by (outcome) (increase(notify_publishes_total{outcome!="confirmed"}[2m])) > 0
        for: 3m
        labels: {severity: page, problem: publishes}
        annotations:
          summary: "publishes are failing: {{ $labels.outcome }}"
          description: >-
            RabbitMQ does not confirm the retries, dead letters, heartbeats and scheduled notifications
            that Notify's own processes publish. The outcome is {{ $labels.outcome }}.
          runbook_url: "{{ $externalURL }}/user/notify/broker-down.md"

      # A message is normally held back for only milliseconds.
      - alert: NotifyDelayQueueStuck
        expr: max by (queue) (min_over_time(notify_queue_messages{state="held_back"}[5m])) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.queue }}: {{ $value }} messages are stuck"
          description: >-
            RabbitMQ cannot dead-letter messages from {{ $labels.queue }} because an exchange, binding
            or queue is missing or full. In a delay queue, these are retries that do not return.
          runbook_url: "{{ $externalURL }}/user/notify/queue-missing.md"

      - alert: NotifyQueueMissing
        expr: max by (queue, channel, priority) (notify_queue_missing) == 1
        for: 2m
        labels: {severity: page, problem: missing}
        annotations:
          summary: "{{ $labels.queue }} does not exist"
          description: >-
            One of Notify's queues is missing, and publishing to it fails. "notify queues declare"
            creates it.
          runbook_url: "{{ $externalURL }}/user/notify/queue-missing.md"

      - alert: NotifyQueueMissing
        expr: count(max by (queue) (notify_queue_recreated) == 1) > 0
        for: 2m
        labels: {severity: page, problem: recreated}
        annotations:
          summary: "queues have lost their messages"
          description: >-
            Queues were missing, and have been declared again. What waited in them is neither sent
            nor reported until "notify recover --yes" has run.
          runbook_url: "{{ $externalURL }}/user/notify/queue-missing.md"

  - name: notify-schedules
    rules:
      # A beat catches up as soon as it starts, often before its first scrape, where `increase`
      # cannot see it. So the next two rules also read the totals of beats started in the last hour.
      - alert: NotifyScheduleMisfired
        expr: >-
          sum(increase(notify_schedule_lag_seconds_count[1h]))
          - sum(increase(notify_schedule_lag_seconds_bucket{le="60.0"}[1h])) > 0.5
          or sum(
            (notify_schedule_lag_seconds_count - ignoring (le) notify_schedule_lag_seconds_bucket{le="60.0"})
            and on (job, instance) time() - process_start_time_seconds < 3600
          ) > 0
        labels: {severity: ticket, problem: late}
        annotations:
          summary: "schedules fire more than a minute late"
          description: >-
            In the last hour, {{ $value | printf "%.0f" }} occurrences were published more than a minute
            after their planned time.
          runbook_url: "{{ $externalURL }}/user/notify/schedules.md"

      - alert: NotifyScheduleMisfired
        expr: >-
          sum by (outcome) (increase(notify_schedule_occurrences_total{outcome=~"missed|failed"}[1h])) > 0
          or sum by (outcome) (
            notify_schedule_occurrences_total{outcome=~"missed|failed"}
            and on (job, instance) time() - process_start_time_seconds < 3600
          ) > 0
        labels: {severity: ticket, problem: missed}
        annotations:
          summary: "scheduled occurrences: {{ $labels.outcome }}"
          description: >-
            During the last hour, planned times passed without a notification.
          runbook_url: "{{ $externalURL }}/user/notify/schedules.md"

      - alert: NotifyScheduleMisfired
        expr: max(notify_schedules{state="quarantined"}) > 0
        labels: {severity: ticket, problem: quarantine}
        annotations:
          summary: "{{ $value }} schedules are quarantined"
          description: >-
            Unusable schedules have been stopped so that they do not block the others.
          runbook_url: "{{ $externalURL }}/user/notify/schedules.md"

      # Two nightly backups in a row have failed or did not run.
      - alert: NotifyBackupOld
        expr: time() - max(notify_backup_timestamp_seconds != 0) > 50 * 3600
        labels: {severity: ticket}
        annotations:
          summary: "no backup has succeeded for more than two days"
          description: >-
            A restore would lose everything since the last one. See: journalctl -u notify-backup
          runbook_url: "{{ $externalURL }}/user/notify/back-up.md"

      - alert: NotifyClockSkew
        expr: max by (instance) (abs(notify_beat_clock_skew_seconds)) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: the clock differs from Redis's by {{ $value | humanizeDuration }}"
          description: >-
            Schedules fire by the beat's clock, and leases expire by Redis's. One of the two is wrong.
          runbook_url: "{{ $externalURL }}/user/notify/hosts-disagree.md"

  - name: notify-api
    rules:
      # More than 5% and more than five. Grouped by route, so that many successful lookups cannot hide
      # failing sends. The short window resolves the alert soon after the last failure.
      - alert: NotifyApiErrors
        expr: >-
          sum by (method, route) (increase(notify_http_requests_total{app="api",route!="/health",status=~"5.."}[10m])) > 5
          > sum by (method, route) (increase(notify_http_requests_total{app="api"}[10m])) / 20
          and sum by (method, route) (increase(notify_http_requests_total{app="api",status=~"5.."}[2m])) > 0
        for: 6m
        labels: {severity: page, problem: errors}
        annotations:
          summary: "the API returns errors for {{ $labels.method }} {{ $labels.route }}"
          description: >-
            In the last ten minutes, {{ $value | printf "%.0f" }} such requests got a status of 500 or
            above. Their notifications may never be sent unless the applications retry.
          runbook_url: "{{ $externalURL }}/user/notify/api-errors.md"

      # A response normally takes milliseconds, and less than a second for a full batch.
      - alert: NotifyApiErrors
        expr: >-
          sum by (route) (increase(notify_http_request_seconds_count{app="api"}[10m]))
          - sum by (route) (increase(notify_http_request_seconds_bucket{app="api",le="1.0"}[10m])) > 5
          > sum by (route) (increase(notify_http_request_seconds_count{app="api"}[10m])) / 20
        for: 6m
        labels: {severity: ticket, problem: slow}
        annotations:
          summary: "the API takes more than a second for {{ $labels.route }}"
          description: >-
            More than 5% of such requests were slow, {{ $value | printf "%.0f" }} in the last ten
            minutes. Applications have to wait, and some providers time out when they post receipts.
          runbook_url: "{{ $externalURL }}/user/notify/api-errors.md"

      # Two weeks is enough to deploy a new key. The doctor warns equally early.
      - alert: NotifyApiKeyExpires
        expr: min by (application) (notify_api_key_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "an API key of {{ $labels.application }} expires within two weeks, or has expired"
          description: >-
            The API rejects every request with an expired key. The alert resolves when the key is
            revoked.
          runbook_url: "{{ $externalURL }}/user/notify/rotate-a-secret.md"

  - name: notify-processes
    rules:
      # A restart takes seconds. Paused workers have their own alert.
      - alert: NotifyProcessDown
        expr: >-
          max by (channel, priority) (notify_queue_consumers{role="work"}) == 0
          unless on (channel, priority) min by (channel, priority) (notify_paused) == 1
        for: 3m
        labels: {severity: page, problem: worker}
        annotations:
          summary: "{{ $labels.channel }} {{ $labels.priority }}: the queue has no consumer"
          description: >-
            No worker consumes the {{ $labels.channel }} {{ $labels.priority }} queue. Its messages are
            safe, but they are not being sent.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      # A page, because nobody is suppressed for a bounce or a complaint meanwhile.
      - alert: NotifyProcessDown
        expr: >-
          min(max by (role) (notify_queue_consumers{role=~"dead|receipts|inbox|replies"})) == 0
          unless on () max(notify_archive_up) == 0
        for: 3m
        labels: {severity: page, problem: archiver}
        annotations:
          summary: "no archiver is running"
          description: >-
            The queue notify.dead, notify.receipts, notify.inbox or notify.replies has no consumer.
            Without an archiver,
            bounces and complaints suppress nobody, workflows fall back as if nothing was delivered,
            inbox items and callbacks wait, and records are dropped beyond archive.max_backlog.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      - alert: NotifyProcessDown
        expr: sum(notify_beat_leading) == 0 or absent(notify_beat_leading)
        for: 3m
        labels: {severity: page, problem: beat}
        annotations:
          summary: "no beat is the leader"
          description: >-
            No schedule fires. Either no beat is running, or none can get the lock in Redis.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      # While any host's API is up, the problem "scrape" covers the others.
      - alert: NotifyProcessDown
        expr: max(up{job="notify",process="api"}) == 0
        for: 3m
        labels: {severity: page, problem: api}
        annotations:
          summary: "the HTTP API is down"
          description: >-
            Applications cannot send over HTTP, providers cannot post receipts, and the console is
            unavailable. Notifications that were already accepted are still sent.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      - alert: NotifyProcessDown
        expr: time() - max(notify_exporter_last_look_timestamp_seconds) > 120 or absent(notify_exporter_last_look_timestamp_seconds)
        for: 2m
        labels: {severity: page, problem: exporter}
        annotations:
          summary: "no exporter is polling RabbitMQ and Redis"
          description: >-
            No exporter has polled for four minutes. The alerts for queues, heartbeats, RabbitMQ and
            Redis have no data, and no heartbeats are published.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      # If no other process does its work, the rule for that work fires first and inhibits this one.
      - alert: NotifyProcessDown
        expr: up{job="notify"} == 0
        for: 4m
        labels: {severity: page, problem: scrape}
        annotations:
          summary: "{{ $labels.process }} on {{ $labels.instance }} is down"
          description: >-
            Prometheus cannot scrape this process. It is not running, it hangs, or its port is in use.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      - alert: NotifyNothingScraped
        expr: absent(up{job="notify"})
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Prometheus has no Notify targets"
          description: >-
            No target has the job "notify", so all other alerts have no data.
          runbook_url: "{{ $externalURL }}/user/notify/set-up-alerts.md"

      # A single restart is normal: the watchdog stops a stuck process, and systemd restarts it.
      - alert: NotifyProcessRestarts
        expr: changes(process_start_time_seconds{job="notify"}[15m]) > 2
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.process }} on {{ $labels.instance }} keeps restarting"
          description: >-
            It has restarted {{ $value }} times in 15 minutes. Its log shows whether it crashed or
            exited because it could not send.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      # Either long stalls, or so many short ones that they add up.
      - alert: NotifyLoopLag
        expr: >-
          increase(notify_loop_lag_seconds_count[10m])
          - ignoring (le) increase(notify_loop_lag_seconds_bucket{le="1.0"}[10m]) > 2.5
          or rate(notify_loop_lag_seconds_sum[5m]) > 0.25
        labels: {severity: ticket}
        annotations:
          summary: "the {{ $labels.loop }} loop of {{ $labels.process }} on {{ $labels.instance }} stalls"
          description: >-
            Its event loop was repeatedly late by more than a second, or was late for a quarter of the
            time. All sends or requests of that loop wait meanwhile.
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"

      # A rolling deployment finishes within half an hour.
      - alert: NotifyVersionsDiffer
        expr: count(count by (version, config) (notify_build_info)) > 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "processes run {{ $value }} different versions or configurations"
          description: >-
            The version, channels or retry delays differ between processes. A deployment did not reach
            all of them, or a changed configuration was not loaded everywhere.
          runbook_url: "{{ $externalURL }}/user/notify/hosts-disagree.md"

  - name: notify-clusters
    # For a Redis Cluster or several hosts. These rules are silent on a single host.
    rules:
      # A failover takes less than this, and the shard then has its new primary's name.
      - alert: NotifyLedgerShardDown
        expr: max by (shard) (notify_ledger_shard_up) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the ledger's shard {{ $labels.shard }} is down"
          description: >-
            A shard of the ledger's cluster does not respond, or lacks its replicas. Its share of the
            notifications waits in delay queues, and the others are sent.
          runbook_url: "{{ $externalURL }}/user/notify/redis-down.md"

      - alert: NotifyRedisMemory
        expr: >-
          max by (shard) (notify_ledger_shard_memory_used_bytes / (notify_ledger_shard_memory_max_bytes > 0))
          > 0.7 <= 0.9
        for: 5m
        labels: {severity: ticket, problem: shard}
        annotations: &shard
          summary: "Redis shard {{ $labels.shard }} has used {{ $value | humanizePercentage }} of its memory"
          description: >-
            At 100%, the shard rejects writes, and its share of the notifications is not sent.
          runbook_url: "{{ $externalURL }}/user/notify/redis-memory.md"
      - alert: NotifyRedisMemory
        expr: >-
          max by (shard) (notify_ledger_shard_memory_used_bytes / (notify_ledger_shard_memory_max_bytes > 0))
          > 0.9
        for: 1m
        labels: {severity: page, problem: shard}
        annotations: *shard

      # Adds the shard's name to the problem "unreviewed".
      - alert: NotifyRedisRestore
        expr: >-
          max by (shard) (notify_ledger_shard_loss_timestamp_seconds) > time() - 3600
          unless on () max(notify_redis_loss_unreviewed) == 0
        labels: {severity: ticket, problem: shard}
        annotations:
          summary: "Redis shard {{ $labels.shard }} was restored or has lost data"
          description: >-
            Duplicates are possible among its ids. Find the cause, and run "notify recover --yes".
          runbook_url: "{{ $externalURL }}/user/notify/redis-restore.md"

      # During a handover, both beats may briefly report being the leader.
      - alert: NotifyTwoLeaders
        expr: sum(notify_beat_leading) > 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} beats are leaders at the same time"
          description: >-
            Each of them fires every schedule. Occurrence ids prevent duplicates, but whatever lets two
            beats hold the lock may cause other problems.
          runbook_url: "{{ $externalURL }}/user/notify/hosts-disagree.md"

  - name: notify-inhibition
    rules:
      # Effects outlast their cause: after an outage, the next heartbeat takes up to two minutes to
      # appear. If the cause itself inhibited them, they would page just after the recovery.
      - alert: NotifyInhibitor
        expr: >-
          max by (cause, problem, kind, channel, priority) (label_replace(
          max_over_time(ALERTS{alertname=~"Notify.+",alertstate="firing",severity="page"}[3m]),
          "cause", "$1", "alertname", "(.+)"))
        labels: {severity: none}
        annotations:
          summary: "the effects of {{ $labels.cause }} are inhibited"
          description: >-
            This alert exists for Alertmanager's inhibition rules and should reach nobody. It fires with
            each page, and for three minutes afterwards.
          runbook_url: "{{ $externalURL }}/user/notify/set-up-alerts.md"
