{{- if .Values.hub.enabled }}
{{- $values := .Values.hub }}
{{- $flags := dict
      "approval" $values.approval
      "peer-cluster-id" $values.pair.peerClusterID
      "secure-port" 8443
      "connect-listen" "" }}
{{- if eq (toString $values.uninstallBrake) "false" }}{{ $_ := set $flags "uninstall-brake" "false" }}{{ end }}
{{- $tls := $values.tls.selfSigned | ternary "" ($values.tls.existingSecret | default "etcd-sync-hub-tls") }}
{{- $connect := $values.connect.enabled }}
{{- $files := list
      (dict "flag" "tls-cert-file" "secret" $tls "key" "tls.crt")
      (dict "flag" "tls-private-key-file" "secret" $tls "key" "tls.key")
      (dict "flag" "connect-tls-cert-file" "secret" (and $connect $tls) "key" "tls.crt")
      (dict "flag" "connect-tls-key-file" "secret" (and $connect $tls) "key" "tls.key")
      (dict "flag" "connect-client-ca-file" "secret" (and $connect ($values.connect.clientCASecret | default $tls)) "key" "ca.crt")
      (dict "flag" "cluster-api-kubeconfig" "secret" $values.clusterAPISecret "key" "kubeconfig")
      (dict "flag" "token-file" "secret" $values.tokenSecret "key" "token") }}
{{- $ports := dict "https" 8443 }}
{{- $env := list }}
{{- if $connect }}
{{- $_ := set $ports "connect" 8123 }}
{{- $env = list (dict "name" "ETCD_SYNC_CONNECT_LISTEN" "value" "[::]:8123") }}
{{- end }}
{{ include "fleet.deployment" (dict "root" . "app" "etcd-sync-hub" "values" $values "flags" $flags "files" $files "env" $env "ports" $ports) }}
{{- end }}
