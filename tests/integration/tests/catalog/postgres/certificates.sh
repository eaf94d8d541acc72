#!/usr/bin/env bash
# Creates the certificates of the tests in the current directory. Each NAME.crt has a NAME.key.
set -euo pipefail
umask 077

# Usage: issue NAME ISSUER CN [EXTENSION...]. Without extensions, the certificate has version 1. Set DAYS for another lifetime.
issue() {
  local name=$1 issuer=$2 subject=$3 signer extensions=()
  shift 3
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$name.key"
  signer=(-CA "$issuer.crt" -CAkey "$issuer.key" -set_serial "$((++serial))")
  [ "$name" != "$issuer" ] || signer=(-signkey "$name.key")
  printf '%s\n' "$@" >extensions
  [ $# = 0 ] || extensions=(-extfile extensions)
  openssl req -new -key "$name.key" -subj "/CN=$subject" |
    openssl x509 -req -text -days "${DAYS:-30}" "${signer[@]}" "${extensions[@]}" -out "$name.crt"
}

# Usage: revoke FILE ISSUER [NAME]. Set VERSION=1 for a list without a number.
revoke() {
  : >index
  echo 01 >number
  printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=30\n' >ca.conf
  [ "${VERSION:-2}" = 1 ] || echo crlnumber=number >>ca.conf
  [ $# = 2 ] || openssl ca -config ca.conf -cert "$2.crt" -keyfile "$2.key" -revoke "$3.crt"
  openssl ca -config ca.conf -cert "$2.crt" -keyfile "$2.key" -gencrl -out "$1"
}

serial=0
authority=basicConstraints=critical,CA:true
host=subjectAltName=DNS:localhost
issue root root root "$authority"
issue other other other "$authority"
issue middle root middle "$authority"
cat middle.crt root.crt >bundle.crt

issue server root server "$host"
issue below-middle middle server "$host"
DAYS=-1 issue expired root server "$host"
issue common-name root localhost keyUsage=digitalSignature
issue version-1 root localhost

# These two have CA:TRUE, which OpenSSL adds by default.
openssl req -x509 -nodes -subj /CN=localhost -keyout self-signed.key -out self-signed.crt
openssl req -x509 -nodes -subj /CN=localhost -addext "$host" -keyout self-signed-name.key -out self-signed-name.crt
DAYS=-1 issue self-signed-expired self-signed-expired localhost "$authority"

revoke empty.crl root
revoke revoked.crl root server
revoke other.crl other
VERSION=1 revoke version-1.crl root

issue client root client
openssl pkey -in client.key -aes256 -passout pass:phrase -out encrypted.key
install -m 0644 client.key public.key

mkdir -p home/.postgresql
cp root.crt home/.postgresql/root.crt
cp client.crt home/.postgresql/postgresql.crt
cp client.key home/.postgresql/postgresql.key
cp -r home revoking
cp revoked.crl revoking/.postgresql/root.crl
