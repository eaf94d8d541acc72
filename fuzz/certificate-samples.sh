#!/usr/bin/env bash
# Creates the samples of the target postgres_certificates from the certificates of the integration tests.
set -euo pipefail
repository="$(cd "$(dirname "$0")/.." && pwd)"
samples="$repository/catalog/store/src/database/postgres/tls/testdata"
temporary="$(mktemp -d)"
trap 'rm -rf "$temporary"' EXIT
cd "$temporary"
bash "$repository/tests/integration/tests/catalog/postgres/certificates.sh"
mkdir -p "$samples"

# Usage: sample NAME FILE... The files are the server's chain, the trusted certificate and any revocation lists, in PEM.
sample() {
  sed -n '/^-----BEGIN/,/^-----END/{/^-----/!p}' "${@:2}" | base64 --decode >"$samples/$1.der"
}

sample webpki v3-chain.crt root.crt
sample webpki-lists with-list.crt root.crt first.crl
sample webpki-constraints v3-permitted.crt root.crt
sample self-signed self-signed.crt self-signed.crt
sample version-1 version-1.crt root.crt empty.crl
for name in authority policy spelling constraints rollover long excluded-wildcard; do
  sample "$name" "$name.crt" root.crt
done
