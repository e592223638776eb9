{{/* Short enough for the longest suffix: the name of a CronJob has at most 52 characters. */}}
{{- define "notify.name" -}}
{{- $name := ternary .Release.Name (printf "%s-notify" .Release.Name) (contains "notify" .Release.Name) -}}
{{- if gt (len $name) 44 -}}
{{- printf "%s-%s" (trunc 37 $name | trimSuffix "-") (sha256sum $name | trunc 6) -}}
{{- else -}}
{{- $name -}}
{{- end -}}
{{- end }}

{{- define "notify.selector" -}}
app.kubernetes.io/name: notify
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "notify.labels" -}}
{{ include "notify.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* A ConfigMap's key cannot contain a slash. The hash keeps similar paths apart. */}}
{{- define "notify.configKey" -}}
{{ regexReplaceAll "[^-_a-zA-Z0-9]" . "_" | trunc 200 }}.{{ sha256sum . | trunc 8 }}
{{- end }}

{{/*
The template of every pod. It takes a dictionary:
  root, component, resources, stopTimeout
  container   further keys of the container, such as args
  spec        further keys of the pod (optional)
  labels      further labels (optional)
  secret      a further Secret with variables (optional)
  claim       the claim for the state directory (optional)
*/}}
{{- define "notify.pod" -}}
{{- $root := .root -}}
{{- $values := .root.Values -}}
metadata:
  labels:
    {{- include "notify.selector" $root | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    {{- /* A change restarts the pods, except one of the categories, which running processes follow. */}}
    checksum/config: {{ omit $values.config "categories.toml" | toJson | sha256sum | quote }}
    {{- with $values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- with .spec }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  automountServiceAccountToken: false
  {{- /* They would add variables whose names begin with NOTIFY_. */}}
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ .stopTimeout }}
  securityContext:
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
    {{- with omit $values.podSecurityContext "runAsNonRoot" "seccompProfile" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- range $key := list "serviceAccountName" "nodeSelector" "tolerations" "affinity" }}
  {{- with get $values $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- with $values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ . | quote }}
    {{- end }}
  {{- end }}
  containers:
    - name: notify
      image: {{ printf "%s:%s" $values.image.repository (toJson $values.image.tag | trimAll "\"") | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      {{- toYaml .container | nindent 6 }}
      resources: {{ toJson .resources }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      {{- with list $values.secrets.env .secret | compact }}
      envFrom:
        {{- range . }}
        - secretRef:
            name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- $env := dict "NOTIFY_STOP_TIMEOUT" .stopTimeout }}
      {{- if $values.secrets.files }}
      {{- $_ := set $env "CREDENTIALS_DIRECTORY" "/run/notify/files" }}
      {{- end }}
      {{- if $values.secrets.access }}
      {{- $_ := set $env "NOTIFY_API_KEYS_FILE" "/run/notify/access/api-keys.toml" }}
      {{- $_ := set $env "NOTIFY_CONSOLE_USERS_FILE" "/run/notify/access/console-users.toml" }}
      {{- end }}
      {{- if $values.console.enabled }}
      {{- $_ := set $env "NOTIFY_CONSOLE_LISTEN" "0.0.0.0:8461" }}
      {{- $_ := set $env "NOTIFY_CONSOLE_LOGIN" $values.console.login }}
      {{- end }}
      {{- range $name, $value := $values.env }}
      {{- $_ := set $env $name $value }}
      {{- end }}
      env:
        {{- range $name, $value := $env }}
        - name: {{ $name | quote }}
          value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
        {{- end }}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
        - {name: state, mountPath: /var/lib/notify}
        {{- if $values.config }}
        - {name: config, mountPath: /etc/notify, readOnly: true}
        {{- end }}
        {{- range $name := list "files" "access" }}
        {{- if get $values.secrets $name }}
        - {name: {{ $name }}, mountPath: /run/notify/{{ $name }}, readOnly: true}
        {{- end }}
        {{- end }}
        {{- with $values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: tmp
      emptyDir: {}
    - name: state
      {{- if .claim }}
      persistentVolumeClaim:
        claimName: {{ .claim | quote }}
      {{- else }}
      emptyDir: {}
      {{- end }}
    {{- with $values.config }}
    - name: config
      configMap:
        name: {{ include "notify.name" $root }}
        {{- /* A pod of the previous revision may name a file that has been removed since. */}}
        optional: true
        items:
          {{- range $path, $_ := . }}
          - key: {{ include "notify.configKey" $path | quote }}
            path: {{ $path | quote }}
          {{- end }}
    {{- end }}
    {{- range $name := list "files" "access" }}
    {{- with get $values.secrets $name }}
    - name: {{ $name }}
      secret:
        secretName: {{ . | quote }}
        optional: {{ eq $name "access" }}
    {{- end }}
    {{- end }}
    {{- with $values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
