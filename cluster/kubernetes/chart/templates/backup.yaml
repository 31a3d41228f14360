{{- with .Values.backup }}
{{- if or .to .claim }}
{{- $endpoints := list }}
{{- range include "conclave.nodes" $ | fromYamlArray }}
  {{- $endpoints = append $endpoints (print .name (include "conclave.suffix" $) ":7101") }}
{{- end }}
# The jobs take turns, so the backups go on when a machine is lost.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: backup
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: conclave-backup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: conclave-backup
    spec:
      {{- range $key, $value := omit $.Values.pod "serviceAccountName" "topologySpreadConstraints" }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- with .serviceAccountName | default $.Values.pod.serviceAccountName }}
      serviceAccountName: {{ toJson . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        {{- include "conclave.user" $ | nindent 8 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: conclave-backup
      containers:
        - name: backup
          image: {{ toJson $.Values.image }}
          command: [conclave, backup, take, --take-turns, --to, {{ .to | default "/backups" | toJson }}]
          args: {{ toJson .options }}
          env:
            - { name: CONCLAVE_ENDPOINTS, value: {{ join "," $endpoints | toJson }} }
            - { name: CONCLAVE_CA, value: /etc/conclave/ca.crt }
            - { name: CONCLAVE_CERT, value: /etc/conclave/tls.crt }
            - { name: CONCLAVE_CERT_KEY, value: /etc/conclave/tls.key }
            {{- range .extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .secret }}
          envFrom:
            - secretRef: { name: {{ toJson . }} }
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources: {{ toJson .resources }}
          volumeMounts:
            - { name: certificate, mountPath: /etc/conclave, readOnly: true }
            - { name: drafts, mountPath: /tmp }
            {{- if .claim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
            {{- range .extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - { name: certificate, secret: { secretName: principal.backup, defaultMode: 288 } } # 0440
        - { name: drafts, emptyDir: {} }
        {{- with .claim }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ toJson . }} } }
        {{- end }}
        {{- range .extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- end }}
