{{- /* Refuses what values.schema.json cannot describe. Makes no object. */}}
{{- if not .Values.clusterId }}
  {{- fail "set clusterId, and keep it: for a new cluster, take the output of `openssl rand -hex 16`" }}
{{- end }}
{{- if not .Values.image }}
  {{- fail "set image to an image of Conclave with your PKCS#11 module" }}
{{- end }}
{{- $nodes := .Values.nodes }}
{{- if eq (mod (len $nodes.first) 2) 0 }}
  {{- fail "nodes.first needs an odd number of names" }}
{{- end }}

{{- $names := $nodes.first }}
{{- $ids := list }}
{{- range $nodes.later }}
  {{- if or (has .name $names) (has (int .id) $ids) (le (int .id) (len $nodes.first)) }}
    {{- fail (printf "nodes.later: %s needs a name and an id that no other node ever had" .name) }}
  {{- end }}
  {{- $names = append $names .name }}
  {{- $ids = append $ids (int .id) }}
{{- end }}
{{- range concat $nodes.removed (keys .Values.hsm.tokens) }}
  {{- if not (has . $names) }}
    {{- fail (printf "nodes.removed or hsm.tokens names %s, which is in neither nodes.first nor nodes.later" .) }}
  {{- end }}
{{- end }}

{{- $ports := list 7101 7201 7400 }}
{{- range $name, $port := .Values.ports }}
  {{- if has (int $port) $ports }}
    {{- fail (printf "ports.%s: %d is taken, so choose another port" $name (int $port)) }}
  {{- end }}
  {{- $ports = append $ports (int $port) }}
{{- end }}
{{- if and .Values.doors (not .Values.ports.web) }}
  {{- fail "doors need the web port: set ports.web, for example to 7301" }}
{{- end }}
{{- if and (contains "s3://" (get .Values.extraConfig "archive")) (not .Values.egress.s3) }}
  {{- fail "the NetworkPolicy would keep the nodes from the archive: add a rule to egress.s3" }}
{{- end }}
{{- if and (.Values.backup).to (.Values.backup).claim }}
  {{- fail "backups go to one place: set backup.to or backup.claim, and not both" }}
{{- end }}

{{- /* With another id, cert-manager would replace the certificates of the running nodes. `helm template` finds no objects. */}}
{{- $running := include "conclave.nodes" . | fromYamlArray }}
{{- $members := `(?s)members=\[.*?\},?\]` }}
{{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items }}
  {{- $name := .metadata.name }}
  {{- with dig "data" "node.toml" "" . | nospace }}
    {{- $id := regexFind `id="[0-9a-fA-F]{32}"` . | lower }}
    {{- if ne $id (printf "id=%q" $.Values.clusterId) }}
      {{- fail (printf "clusterId cannot change: the ConfigMap %s has %s" $name $id) }}
    {{- end }}
    {{- if not (has $name $names) }}
      {{- fail (printf "the node %s exists: keep it in nodes.first or nodes.later, and add it to nodes.removed to delete its pod" $name) }}
    {{- end }}
    {{- $before := regexFind $members . }}
    {{- range $running }}
      {{- $after := include "conclave.config" (dict "root" $ "node" .) | nospace | regexFind $members }}
      {{- if and (eq .name $name) (ne $before $after) }}
        {{- fail (printf "nodes.first and clusterDomain cannot change: see the members in the ConfigMap %s, and use nodes.later" $name) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
