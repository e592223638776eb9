{{- with .Values.config }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "notify.name" $ }}
  labels:
    {{- include "notify.labels" $ | nindent 4 }}
data:
  {{- range $path, $text := . }}
  {{ include "notify.configKey" $path | quote }}: {{ $text | quote }}
  {{- end }}
{{- end }}
