{{- $ports := dict "api" 8460 }}
{{- if .Values.console.enabled }}
{{- $_ := set $ports "console" 8461 }}
{{- end }}
{{- range $name, $port := $ports }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "notify.name" $ }}-{{ $name }}
  labels:
    {{- include "notify.labels" $ | nindent 4 }}
spec:
  selector:
    {{- include "notify.selector" $ | nindent 4 }}
    app.kubernetes.io/component: api
  ports:
    - {name: http, port: {{ $port }}, targetPort: {{ $name }}}
{{- end }}
