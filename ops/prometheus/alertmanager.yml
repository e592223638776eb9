# Alertmanager for Notify: one cause, one page. ops/runbooks/set-up-alerts.md installs this file.
#
#     amtool check-config alertmanager.yml

# Put your pager and your ticket system here. Neither may depend on Notify.
receivers:
  - name: page
    webhook_configs:
      - url: http://127.0.0.1:5001/page
  - name: ticket
    webhook_configs:
      - url: http://127.0.0.1:5001/ticket
  - name: nobody

route:
  receiver: ticket
  # Nine queues without a consumer are one message.
  group_by: [alertname]
  # Two of Prometheus's evaluations: a cause that is found together with its effect still mutes it.
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 4h
  routes:
    - matchers: [alertname="NotifyInhibitor"]
      receiver: nobody
    # Three signs of a slow channel, of which none causes the others, are one page.
    - matchers: [severity="page", alertname=~"Notify(HeartbeatSilent|QueueOld|UrgentLate)"]
      receiver: page
      group_by: [channel]
    - matchers: [severity="page"]
      receiver: page

# The label "cause" is that of NotifyInhibitor, which fires with each page and three minutes longer.
# So only a page mutes anything, and an effect that is still there after those minutes pages itself.
inhibit_rules:
  # Without one of the servers nothing is delivered or scheduled, and no worker or beat starts.
  - source_matchers: [cause=~"Notify(RedisDown|BrokerDown|BrokerAlarm)"]
    target_matchers:
      - alertname=~"Notify(HeartbeatSilent|UrgentLate|QueueOld|QueueGrows|OutcomesHeld|ScheduleLate)"
  - source_matchers: [cause=~"Notify(RedisDown|BrokerDown)"]
    target_matchers: [alertname=~"Notify(NoConsumer|NoLeader|ProcessDown|ProcessRestarts)"]
  - source_matchers: [cause="NotifyRedisDown"]
    target_matchers: [alertname="NotifyWorkerPaused"]
  - source_matchers: [cause=~"Notify(BrokerDown|BrokerAlarm|QueueMissing)"]
    target_matchers: [alertname=~"Notify(PublishingFails|DelayQueueStuck)"]
  - source_matchers: [cause="NotifyPublishingFails"]
    target_matchers: [alertname="NotifyOutcomesHeld"]
  - source_matchers: [cause="NotifyRedisEvicts"]
    target_matchers: [alertname=~"Notify(LedgerLostKeys|RedisMemory)"]
  - source_matchers: [cause="NotifyArchiveAway"]
    target_matchers: [alertname=~"Notify(ArchiverLate|ArchiverStopped|RecordsWait)"]
  - source_matchers:
      - cause=~"Notify(RedisDown|BrokerDown|BrokerAlarm|QueueMissing|PublishingFails|ArchiveAway)"
    target_matchers: [alertname=~"Notify(ApiErrors|ApiSlow)"]

  # A queue that stands still explains its own symptoms, and not those of another queue.
  - source_matchers: [cause="NotifyQueueMissing"]
    target_matchers: [alertname="NotifyNoConsumer"]
    equal: [channel, priority]
  - source_matchers: [cause=~"Notify(WorkerPaused|NoConsumer|QueueMissing)"]
    target_matchers: [alertname=~"Notify(HeartbeatSilent|QueueOld|QueueGrows)"]
    equal: [channel, priority]
  - source_matchers: [cause=~"Notify(WorkerPaused|NoConsumer|QueueMissing)", priority="urgent"]
    target_matchers: [alertname="NotifyUrgentLate"]
    equal: [channel]
  # Without a provider, the channel's idle queues do not pause, but their heartbeats are dropped.
  - source_matchers: [cause="NotifyWorkerPaused"]
    target_matchers: [alertname="NotifyHeartbeatSilent"]
    equal: [channel]

  # Work that nobody does mutes the process that should do it. The other way round, one host that
  # is down for maintenance would hide that the last worker on another host has gone too.
  - source_matchers: [cause="NotifyNoConsumer"]
    target_matchers: [alertname="NotifyProcessDown", process=~"worker.*"]
  - source_matchers: [cause="NotifyNoLeader"]
    target_matchers: [alertname="NotifyProcessDown", process="beat"]
  - source_matchers: [cause="NotifyApiDown"]
    target_matchers: [alertname="NotifyProcessDown", process="api"]

  # The exporter publishes the heartbeats. If a site's only host is gone, this is the one page.
  - source_matchers: [cause="NotifyExporterBlind"]
    target_matchers: [alertname=~"Notify(HeartbeatSilent|ProcessDown|NoLeader|ApiDown)"]
  - source_matchers: [cause="NotifyNothingScraped"]
    target_matchers: [alertname=~"Notify(ExporterBlind|NoLeader)"]
