#!/usr/bin/env bash
# Prints the protobuf field table of the catalog's decoder. Run it after changing the pinned Kubernetes releases.
# Usage: tools/kubernetes-schema/generate.sh >common/decode/src/fields.txt
set -euo pipefail
directory="$("$(dirname "$0")/../build.sh" schema)"
cat "${directory#* }/fields.txt"
