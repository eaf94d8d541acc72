{{/* drill.flags as a YAML list of arguments. */}}
{{- define "etcd-sync.drillFlags" -}}
{{- range $flag, $value := .Values.drill.flags }}
{{- if not (regexMatch "^[a-z0-9]+(-[a-z0-9]+)*$" $flag) }}{{ fail (printf "drill.flags.%s: expected the name of a flag without the leading dashes" $flag) }}{{ end }}
{{- if and (eq $flag "follow-roles") (ne (toString $value) "false") }}{{ fail "drill.flags.follow-roles: the pods belong to the standby's cluster and cannot follow the roles" }}{{ end }}
{{- if has $flag (list "config" "json" "markdown" "dns-command") }}{{ fail (printf "drill.flags.%s: this flag cannot be used. The drill's pod is configured by the chart and has no writable files and no shell" $flag) }}{{ end }}
{{- range $one := kindIs "slice" $value | ternary $value (list $value) }}
{{- if eq (toString $one) "" }}{{ fail (printf "drill.flags.%s: the value is empty" $flag) }}{{ end }}
{{- /* A number from a file is a float: 1e+06. */}}
- {{ printf "--%s=%v" $flag (kindIs "float64" $one | ternary (int64 (kindIs "float64" $one | ternary $one 0)) $one) | quote }}
{{- end }}
{{- end }}
{{- end }}
