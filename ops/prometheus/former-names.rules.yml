# Optional: the merged alerts under their names in 0.6, for routes and queries that still use those.
# Each fires with its successor in notify.rules.yml, so load both files, and route only one of the
# two names to people. The shipped inhibitions cover only the successors.
groups:
  - name: notify-former-names
    rules:
      - alert: NotifyHeartbeatSilent
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifySendingLate",alertstate="firing",problem="heartbeat"})
        annotations:
          summary: "NotifySendingLate fires (heartbeat)"
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"
      - alert: NotifyUrgentLate
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifySendingLate",alertstate="firing",problem="latency"})
        annotations:
          summary: "NotifySendingLate fires (latency)"
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"
      - alert: NotifyQueueOld
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifySendingLate",alertstate="firing",problem="age"})
        annotations:
          summary: "NotifySendingLate fires (age)"
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"
      - alert: NotifyQueueGrows
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifySendingLate",alertstate="firing",problem="growth"})
        annotations:
          summary: "NotifySendingLate fires (growth)"
          runbook_url: "{{ $externalURL }}/user/notify/sending-late.md"
      - alert: NotifyNoConsumer
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyProcessDown",alertstate="firing",problem="worker"})
        annotations:
          summary: "NotifyProcessDown fires (worker)"
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"
      - alert: NotifyArchiverStopped
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyProcessDown",alertstate="firing",problem="archiver"})
        annotations:
          summary: "NotifyProcessDown fires (archiver)"
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"
      - alert: NotifyNoLeader
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyProcessDown",alertstate="firing",problem="beat"})
        annotations:
          summary: "NotifyProcessDown fires (beat)"
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"
      - alert: NotifyApiDown
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyProcessDown",alertstate="firing",problem="api"})
        annotations:
          summary: "NotifyProcessDown fires (api)"
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"
      - alert: NotifyExporterBlind
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyProcessDown",alertstate="firing",problem="exporter"})
        annotations:
          summary: "NotifyProcessDown fires (exporter)"
          runbook_url: "{{ $externalURL }}/user/notify/process-down.md"
      - alert: NotifyOutcomesHeld
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyWritesFail",alertstate="firing",problem="outcomes"})
        annotations:
          summary: "NotifyWritesFail fires (outcomes)"
          runbook_url: "{{ $externalURL }}/user/notify/writes-fail.md"
      - alert: NotifyPublishingFails
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyWritesFail",alertstate="firing",problem="publishes"})
        annotations:
          summary: "NotifyWritesFail fires (publishes)"
          runbook_url: "{{ $externalURL }}/user/notify/writes-fail.md"
      - alert: NotifySmsCapped
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyCapped",alertstate="firing",problem="country"})
        annotations:
          summary: "NotifyCapped fires (country)"
          runbook_url: "{{ $externalURL }}/user/notify/capped.md"
      - alert: NotifyFloodCapped
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyCapped",alertstate="firing",problem="flood"})
        annotations:
          summary: "NotifyCapped fires (flood)"
          runbook_url: "{{ $externalURL }}/user/notify/capped.md"
      - alert: NotifyRecordsWait
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyArchiverLate",alertstate="firing",problem="records"})
        annotations:
          summary: "NotifyArchiverLate fires (records)"
          runbook_url: "{{ $externalURL }}/user/notify/archiver-late.md"
      - alert: NotifyRecordsDropped
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyArchiverLate",alertstate="firing",problem="dropped"})
        annotations:
          summary: "NotifyArchiverLate fires (dropped)"
          runbook_url: "{{ $externalURL }}/user/notify/archiver-late.md"
      - alert: NotifyCallbacksWait
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyArchiverLate",alertstate="firing",problem="callbacks"})
        annotations:
          summary: "NotifyArchiverLate fires (callbacks)"
          runbook_url: "{{ $externalURL }}/user/notify/archiver-late.md"
      - alert: NotifyReceiptsSilent
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyReceiptsMissed",alertstate="firing",problem="silence"})
        annotations:
          summary: "NotifyReceiptsMissed fires (silence)"
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"
      - alert: NotifyReceiptStatusUnknown
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyReceiptsMissed",alertstate="firing",problem="status"})
        annotations:
          summary: "NotifyReceiptsMissed fires (status)"
          runbook_url: "{{ $externalURL }}/user/notify/receipts-missed.md"
      - alert: NotifyUndeliveredHigh
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyDeliveryRates",alertstate="firing",problem="undelivered"})
        annotations:
          summary: "NotifyDeliveryRates fires (undelivered)"
          runbook_url: "{{ $externalURL }}/user/notify/delivery-rates.md"
      - alert: NotifyComplaintsHigh
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyDeliveryRates",alertstate="firing",problem="complaints"})
        annotations:
          summary: "NotifyDeliveryRates fires (complaints)"
          runbook_url: "{{ $externalURL }}/user/notify/delivery-rates.md"
      - alert: NotifyUnexpectedLetters
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyDeadLetters",alertstate="firing",problem="unexpected"})
        annotations:
          summary: "NotifyDeadLetters fires (unexpected)"
          runbook_url: "{{ $externalURL }}/user/notify/dead-letters.md"
      - alert: NotifyRedisEvicts
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyRedisMemory",alertstate="firing",problem="eviction"})
        annotations:
          summary: "NotifyRedisMemory fires (eviction)"
          runbook_url: "{{ $externalURL }}/user/notify/redis-memory.md"
      - alert: NotifyConsentLost
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyRedisRestore",alertstate="firing",problem="hold"})
        annotations:
          summary: "NotifyRedisRestore fires (hold)"
          runbook_url: "{{ $externalURL }}/user/notify/redis-restore.md"
      - alert: NotifySchedulesLost
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyRedisRestore",alertstate="firing",problem="schedules"})
        annotations:
          summary: "NotifyRedisRestore fires (schedules)"
          runbook_url: "{{ $externalURL }}/user/notify/redis-restore.md"
      - alert: NotifyLedgerLostKeys
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyRedisRestore",alertstate="firing",problem=~"unreviewed|shard"})
        labels: {severity: page}
        annotations:
          summary: "NotifyRedisRestore fires (unreviewed or shard)"
          runbook_url: "{{ $externalURL }}/user/notify/redis-restore.md"
      - alert: NotifyQueueRecreated
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyQueueMissing",alertstate="firing",problem="recreated"})
        annotations:
          summary: "NotifyQueueMissing fires (recreated)"
          runbook_url: "{{ $externalURL }}/user/notify/queue-missing.md"
      - alert: NotifyScheduleLate
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyScheduleMisfired",alertstate="firing",problem="late"})
        annotations:
          summary: "NotifyScheduleMisfired fires (late)"
          runbook_url: "{{ $externalURL }}/user/notify/schedules.md"
      - alert: NotifyScheduleQuarantined
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyScheduleMisfired",alertstate="firing",problem="quarantine"})
        annotations:
          summary: "NotifyScheduleMisfired fires (quarantine)"
          runbook_url: "{{ $externalURL }}/user/notify/schedules.md"
      - alert: NotifyApiSlow
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyApiErrors",alertstate="firing",problem="slow"})
        annotations:
          summary: "NotifyApiErrors fires (slow)"
          runbook_url: "{{ $externalURL }}/user/notify/api-errors.md"
      - alert: NotifyRungStuck
        expr: max without (alertstate, problem) (ALERTS{alertname="NotifyDelayQueueStuck",alertstate="firing"})
        annotations:
          summary: "NotifyDelayQueueStuck fires"
          runbook_url: "{{ $externalURL }}/user/notify/delay-queue-stuck.md"
