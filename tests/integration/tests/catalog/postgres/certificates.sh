#!/usr/bin/env bash
# Creates the certificates of the tests in the current directory. Each NAME.crt has a NAME.key.
set -euo pipefail
umask 077

key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"; }

# Usage: issue NAME ISSUER CN [EXTENSION...]. Without extensions, the certificate has version 1. Set DAYS for another lifetime.
issue() {
  local name=$1 issuer=$2 subject=$3 signer extensions=()
  shift 3
  [ -e "$name.key" ] || key "$name"
  signer=(-CA "$issuer.crt" -CAkey "$issuer.key" -set_serial "$((++serial))")
  [ "$name" != "$issuer" ] || signer=(-signkey "$name.key")
  printf '%s\n' "$@" >extensions
  [ $# = 0 ] || extensions=(-extfile extensions)
  openssl req -new -key "$name.key" -subj "/CN=$subject" |
    openssl x509 -req -text -days "${DAYS:-30}" "-${HASH:-sha256}" "${signer[@]}" "${extensions[@]}" -out "$name.crt"
}

# Usage: revoke FILE ISSUER [NAME]. Set EXTENSION to give the list one.
revoke() {
  : >index
  printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=30\n' >ca.conf
  [ -z "${EXTENSION:-}" ] || printf 'crl_extensions=list\n[list]\n%s\n' "$EXTENSION" >>ca.conf
  [ $# = 2 ] || openssl ca -config ca.conf -cert "$2.crt" -keyfile "$2.key" -revoke "$3.crt"
  openssl ca -config ca.conf -cert "$2.crt" -keyfile "$2.key" -gencrl -out "$1"
}

serial=0
authority=basicConstraints=critical,CA:true
issue root root root "$authority"
issue other other root "$authority"
issue old-root old-root old-root
issue middle root middle "$authority,pathlen:0"
issue too-deep middle too-deep "$authority"
issue limited root limited "$authority" 'nameConstraints=critical,permitted;DNS:example.com'

openssl genpkey -algorithm RSA -out version-1.key
issue version-1 root localhost
issue self-signed self-signed localhost "$authority"
issue old-chain old-root '*.example.com'
HASH=sha384 issue names root common.example.com subjectAltName=DNS:localhost,DNS:*.db.example.com,IP:127.0.0.1,IP:::1
issue address root 127.0.0.1 subjectAltName=DNS:db.example.com
DAYS=-1 issue expired root localhost
issue for-clients root localhost extendedKeyUsage=clientAuth
issue for-netscape-clients root localhost nsCertType=client
issue with-list root localhost crlDistributionPoints=URI:file:first
issue signs-no-lists signs-no-lists localhost "$authority" keyUsage=digitalSignature,keyCertSign
issue critical root localhost 1.2.3.4=critical,ASN1:NULL
issue alone middle localhost
issue chain middle localhost
issue below-leaf names localhost
issue below-version-1 version-1 db.example.com
issue below-limit too-deep localhost
issue permitted limited db.example.com
issue forbidden limited db.example.org
cat middle.crt >>chain.crt
cat names.crt >>below-leaf.crt
cat version-1.crt >>below-version-1.crt
cat too-deep.crt middle.crt >>below-limit.crt
cat too-deep.crt middle.crt root.crt >deep-bundle.crt
tee -a permitted.crt forbidden.crt <limited.crt >/dev/null
cat old-root.crt middle.crt root.crt >bundle.crt

# Usage: chain NAME ISSUER CN [EXTENSION...]. As `issue`, but the file also has the issuer's certificates.
chain() {
  issue "$@"
  cat "$2.crt" >>"$1.crt"
}

# Certificates of version 3, which webpki verifies.
host=subjectAltName=DNS:localhost
chain v3-chain middle server "$host"
issue v3-self-signed v3-self-signed server "$host"
DAYS=-1 issue v3-expired root server "$host"
issue v3-signs-lists root server "$host" keyUsage=cRLSign
issue signs-no-certificates root signs-no-certificates "$authority" keyUsage=digitalSignature
chain v3-below-key-usage signs-no-certificates server "$host"
chain v3-below-limit too-deep server "$host"
chain v3-permitted limited server subjectAltName=DNS:db.example.com
chain v3-forbidden limited db.example.org keyUsage=digitalSignature
issue v3-unusual-names root server 'subjectAltName=DNS:*.svc,DNS:127.0.0.1,DNS:localhost'
issue excluding root excluding "$authority" 'nameConstraints=excluded;DNS:db.example.com'
chain excluded-wildcard excluding server 'subjectAltName=DNS:*.example.com'
issue old-key root rolling "$authority"
chain new-key old-key rolling "$authority"
chain rollover new-key server "$host"
cp root.key expired-root.key
DAYS=-1 issue expired-root expired-root root "$authority"
cat expired-root.crt other.crt root.crt >renewed.crt

# The forms that webpki does not support.
issue authority root server "$host" "$authority"
HASH=sha1 issue sha-1 sha-1 server "$host"
issue policy root server "$host" certificatePolicies=critical,1.2.3.4
cp root.key capitals.key
issue capitals capitals ROOT "$authority"
issue spelling capitals server "$host"
issue constraining root constraining "$authority" \
  'nameConstraints=permitted;dirName:subject,permitted;URI:.example.com,permitted;email:example.com' '[subject]' CN=server
chain constraints constraining server "$host,URI:spiffe://db.example.com/a,email:a@example.com"
chain forbidden-uri constraining server "$host,URI:spiffe://db.example.org/a"
issue level-1 root level-1 "$authority"
for level in 2 3 4 5 6 7; do
  chain "level-$level" "level-$((level - 1))" "level-$level" "$authority"
done
chain long level-7 server "$host"

revoke empty.crl root
revoke names-v1.crl root names
version_2=authorityKeyIdentifier=keyid
EXTENSION=$version_2 revoke names.crl root names
EXTENSION=$version_2 revoke policy.crl root policy
EXTENSION=$version_2 revoke root.crl root root
EXTENSION=$version_2 revoke same-name.crl other
cat policy.crl >>same-name.crl
revoke revoked.crl root version-1
revoke other.crl other
revoke signs-no-lists.crl signs-no-lists
EXTENSION=1.2.3.4=critical,ASN1:NULL revoke critical.crl root
EXTENSION=issuingDistributionPoint=critical,onlyCA:true revoke authorities.crl root
EXTENSION=issuingDistributionPoint=critical,fullname:URI:file:first revoke first.crl root
EXTENSION=issuingDistributionPoint=critical,fullname:URI:file:second revoke second.crl root
tee -a first.crl <authorities.crl >>second.crl
head -n 3 revoked.crl >damaged.crl
mkdir lists
cp revoked.crl lists
openssl rehash lists

issue client root client
issue client-chain middle client
cp version-1.key client-rsa.key
issue client-rsa root client
openssl ec -in client.key -out sec1.key
openssl rsa -in client-rsa.key -traditional -out pkcs1.key
openssl pkcs8 -topk8 -in client.key -nocrypt -outform DER -out der.key
openssl pkey -in client.key -aes256 -passout pass:phrase -out aes.key
openssl pkey -in client.key -des3 -passout pass:phrase -out des.key
install -m 0644 client.key public.key

mkdir -p home/.postgresql
cp root.crt home/.postgresql/root.crt
cp client.crt home/.postgresql/postgresql.crt
cp client.key home/.postgresql/postgresql.key
cp -r home revoking
cp revoked.crl revoking/.postgresql/root.crl
