{{- range include "conclave.nodes" . | fromYamlArray }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote .name }}
data:
  node.toml: {{ include "conclave.config" (dict "root" $ "node" .) | toJson }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote .name }}
spec:
  secretName: {{ .name }}-tls
  commonName: {{ quote .name }}
  uris:
    - conclave://{{ $.Values.clusterId }}/node/{{ int .id }}
  dnsNames:
    - {{ .name }}{{ include "conclave.suffix" $ }}
    - api.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    {{- range $.Values.dnsNames }}
    - {{ quote . }}
    {{- end }}
  usages: [digital signature, server auth, client auth]
  # Custodians know a node by its key, so a renewal keeps the key.
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never }
  {{- include "conclave.certificate" $ | nindent 2 }}
---
# Each node is a StatefulSet of its own. The pods of one StatefulSet would share their Secrets, so each node could pose as the
# others. Also, a node that replaces another one has a new id.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .name }}
spec:
  replicas: 1
  serviceName: nodes
  # A restart seals the node, so a change takes effect only when you delete the pod.
  updateStrategy:
    type: OnDelete
  # Kubernetes refuses any change to the selector and to volumeClaimTemplates, even a new label.
  selector:
    matchLabels:
      app.kubernetes.io/name: conclave
      app.kubernetes.io/instance: {{ quote .name }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: conclave
        app.kubernetes.io/instance: {{ quote .name }}
    spec:
      {{- range $key, $value := $.Values.pod }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The node stops in order within 10 seconds.
      terminationGracePeriodSeconds: 15
      securityContext:
        {{- include "conclave.user" $ | nindent 8 }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: conclave
      initContainers:
        # A node that lost its volume must never be formatted again. Only a person knows whether a node is new, so the pod waits.
        - name: prepare
          {{- include "conclave.container" $ | nindent 10 }}
          command:
            - sh
            - -c
            - |
              trap 'exit 1' TERM
              test -e /var/lib/conclave/prepared || echo 'This volume is not prepared: see the manual (Kubernetes).'
              until test -e /var/lib/conclave/prepared; do sleep 1; done
      containers:
        - name: conclaved
          {{- include "conclave.container" $ | nindent 10 }}
          ports:
            - { name: api, containerPort: 7101 }
            - { name: peer, containerPort: 7201 }
            - { name: metrics, containerPort: 7400 }
            {{- range $name, $port := $.Values.ports }}
            - { name: {{ $name }}, containerPort: {{ int $port }} }
            {{- end }}
          # A sealed node is alive: a restart would not unseal it. A large state takes minutes to load.
          startupProbe:
            httpGet: { path: /live, port: metrics }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /live, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          # Ready means: unsealed, and a leader is known. A region without leases must stay open to its operators, and to drains.
          readinessProbe:
            httpGet: { path: "/ready?exclude=lease", port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
      volumes:
        - name: config
          projected:
            defaultMode: 288 # 0440
            sources:
              - configMap:
                  name: {{ quote .name }}
              - secret:
                  name: {{ .name }}-tls
              - secret:
                  name: {{ .name }}-pin
        {{- range $index, $_ := $.Values.writablePaths }}
        - { name: writable-{{ $index }}, emptyDir: {} }
        {{- end }}
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
        resources:
          requests:
            storage: {{ toJson $.Values.storage.size }}
{{- end }}
