{{- /* Checks that values.schema.json cannot express. This file renders nothing. */}}
{{- $hub := .Values.hub }}
{{- $agent := .Values.agent }}
{{- if not (or $hub.enabled $agent.enabled) }}
{{- fail "nothing to install: set hub.enabled=true in the parent, or agent.enabled=true in a child" }}
{{- end }}
{{- if not (hasPrefix "clusternet-system" .Release.Namespace) }}
{{- fail "the namespace's name must start with clusternet-system, so that the installation is not copied to a standby. Use --namespace clusternet-system" }}
{{- end }}
{{- if and $hub.pair.peerClusterID (not $hub.pair.namespace) }}
{{- fail "hub.pair.peerClusterID needs hub.pair.namespace: set it to the namespace of the synchronizer" }}
{{- end }}
{{- if not (has (get ($hub.config | default dict) "role-from" | default "gate") (list "gate" "none")) }}
{{- fail "hub.config.role-from must be gate or none: set it to gate, so that the hub writes unless its cluster is a standby" }}
{{- end }}
{{- if get ($hub.config | default dict) "role-namespace" }}
{{- fail "hub.config.role-namespace is not a setting of the hub: remove it" }}
{{- end }}
{{- if and $hub.tls.selfSigned (or $hub.tls.existingSecret $hub.connect.enabled) }}
{{- fail "hub.tls.selfSigned cannot be used with hub.tls.existingSecret or hub.connect.enabled: set it to false" }}
{{- end }}
{{- if and $hub.tls.caBundle (not $hub.tls.existingSecret) }}
{{- fail "hub.tls.caBundle needs hub.tls.existingSecret: set it to the Secret with the certificate" }}
{{- end }}
{{- if and $hub.connect.enabled $hub.tls.existingSecret (not $hub.connect.clientCASecret) }}
{{- fail "hub.connect.clientCASecret is not set: with hub.tls.existingSecret, the chart has no CA for client certificates" }}
{{- end }}
{{- if and $hub.connect.enabled (not (get ($hub.featureGates | default dict) "SocketConnection")) }}
{{- fail "hub.connect.enabled needs the tunnel: set hub.featureGates.SocketConnection=true" }}
{{- end }}
{{- /* A pattern in the schema would print the token in its error. */}}
{{- if not (regexMatch "^([a-z0-9]{6}\\.[a-z0-9]{16})?$" $hub.bootstrapToken) }}
{{- fail "hub.bootstrapToken must be 6 lower-case letters or digits, a dot, and 16 more. Create one with `kubeadm token generate`" }}
{{- end }}
{{- if ne (empty $agent.parentURL) (empty $agent.token) }}
{{- fail "agent.parentURL and agent.token must be set together. Leave both empty to use your own Secret clusternet-agent-cluster-registration" }}
{{- end }}
{{- if and $agent.parentURL (not (hasPrefix "https://" $agent.parentURL)) }}
{{- fail "agent.parentURL must start with https://" }}
{{- end }}
{{- if and (not $agent.monitor.url) (values $agent.monitor | compact) }}
{{- fail "agent.monitor.url is not set: the other values of agent.monitor need it" }}
{{- end }}
