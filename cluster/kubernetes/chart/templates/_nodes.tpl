{{/* The nodes that run, as a list in YAML. */}}
{{- define "conclave.nodes" }}
{{- range $index, $name := .Values.nodes.first }}
{{- if not (has $name $.Values.nodes.removed) }}
- { name: {{ quote $name }}, id: {{ add1 $index }}, joins: false }
{{- end }}
{{- end }}
{{- range .Values.nodes.later }}
{{- if not (has .name $.Values.nodes.removed) }}
- { name: {{ quote .name }}, id: {{ int .id }}, joins: true }
{{- end }}
{{- end }}
{{- end }}

{{/* A node's host is its name and this suffix. */}}
{{- define "conclave.suffix" }}-0.nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}

{{/* Takes `root` and `node`. A string in JSON is also a string in TOML. */}}
{{- define "conclave.config" }}
{{- $values := .root.Values }}
{{- $extra := $values.extraConfig -}}
[cluster]
id = {{ toJson $values.clusterId }}
admins = {{ toJson $values.admins }}
{{- if not .node.joins }}
members = [
{{- range $index, $name := $values.nodes.first }}
{{- $host := print $name (include "conclave.suffix" $.root) }}
  { id = {{ add1 $index }}, name = "{{ $name }}", api = "{{ $host }}:7101", peer = "{{ $host }}:7201" },
{{- end }}
]
{{- end }}
{{ get $extra "cluster" }}
[node]
{{- if not .node.joins }}
id = {{ int .node.id }}
{{- end }}
data_dir = "/var/lib/conclave/data"
bind = "[::]"
{{ get $extra "node" }}
[metrics]
listen = "[::]:7400"
{{ get $extra "metrics" }}
[log]
format = "json"
{{ get $extra "log" }}
[tls]
ca = "/etc/conclave/ca.crt"
cert = "/etc/conclave/tls.crt"
key = "/etc/conclave/tls.key"
{{ get $extra "tls" }}
[hsm]
kind = "pkcs11"
module = {{ toJson $values.hsm.module }}
token = {{ get $values.hsm.tokens .node.name | default (print "conclave-" .node.name) | toJson }}
pin_file = "/etc/conclave/pin"
residency = {{ toJson $values.hsm.residency }}
{{ get $extra "hsm" }}
{{- range $section, $port := $values.ports }}
[{{ $section }}]
listen = "[::]:{{ int $port }}"
{{- if eq $section "web" }}
doors = {{ toJson $values.doors }}
{{- end }}
{{ get $extra $section }}
{{- end }}
{{- range $section, $text := omit $extra "cluster" "node" "metrics" "log" "tls" "hsm" }}
{{- if not (hasKey $values.ports $section) }}
[{{ $section }}]
{{ $text }}
{{- end }}
{{- end }}
{{ end }}

{{/* What the certificates of nodes and of principals share. */}}
{{- define "conclave.certificate" -}}
issuerRef: {{ include "conclave.issuer" . }}
# 90 days. Renewed before the last 30 days, in which the node warns.
duration: 2160h
renewBefore: 960h
{{- end }}

{{- define "conclave.issuer" }}{{ .Values.issuerRef | default (dict "name" "authority") | toJson }}{{ end }}

{{/* What both containers of a pod share. */}}
{{- define "conclave.container" -}}
image: {{ toJson .Values.image }}
{{- with .Values.extraEnv }}
env: {{ toJson . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
resources: {{ toJson .Values.resources }}
volumeMounts:
  - { name: data, mountPath: /var/lib/conclave }
  - { name: config, mountPath: /etc/conclave, readOnly: true }
  {{- range $index, $path := .Values.writablePaths }}
  - { name: writable-{{ $index }}, mountPath: {{ toJson $path }} }
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* The security context of every pod. */}}
{{- define "conclave.user" -}}
runAsNonRoot: true
runAsUser: 10001
runAsGroup: 10001
fsGroup: 10001
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{/* Empty if the chart runs no backup jobs. */}}
{{- define "conclave.backups" }}{{ dig "backup" "to" "" .Values.AsMap }}{{ dig "backup" "claim" "" .Values.AsMap }}{{ end }}
