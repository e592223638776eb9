{{- /*
No hook is needed, because the processes wait for their queues. A Job cannot be changed, so its name
follows from its pod and the revision: each upgrade runs a new Job, and Helm removes the old one.
*/}}
{{- $pod := include "notify.pod" (dict
  "root" . "component" "prepare" "container" (dict "args" (list "prepare" "--by" "helm"))
  "secret" .Values.secrets.prepare
  "resources" .Values.jobs.resources "stopTimeout" 30 "spec" (dict "restartPolicy" "OnFailure")) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "notify.name" . }}-prepare-{{ printf "%s%d" $pod .Release.Revision | sha256sum | trunc 8 }}
  labels:
    {{- include "notify.labels" . | nindent 4 }}
spec:
  backoffLimit: 10
  template:
    {{- $pod | nindent 4 }}
