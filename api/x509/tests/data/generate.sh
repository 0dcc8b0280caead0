#!/bin/sh
# Creates the files in this directory with OpenSSL 3. They cover formats that the tests cannot write themselves.
set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

key() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$1" -out "$2"; }
key P-256 ec.pkcs8.pem
key P-521 "$work/root.key"
openssl ec -in ec.pkcs8.pem -out ec.sec1.pem
openssl ec -in ec.pkcs8.pem -outform DER -out ec.sec1.der
openssl ec -in ec.pkcs8.pem -aes256 -passout pass:secret -out ec.traditional-encrypted.pem
openssl pkcs8 -topk8 -in ec.pkcs8.pem -passout pass:secret -out ec.encrypted.pem
openssl genrsa -traditional -out rsa.pkcs1.pem 2048

csr() { name=$1; shift; openssl req -new -out "$name.csr" "$@"; }
csr sha512 -key ec.pkcs8.pem -sha512 -subj /CN=a.corp.example
csr sha3 -key rsa.pkcs1.pem -sha3-256 -subj /CN=a.corp.example
csr directory -key ec.pkcs8.pem -subj /DC=example/DC=corp/CN=Computers/CN=a.corp.example
csr ca -key ec.pkcs8.pem -subj /CN=a.corp.example -addext basicConstraints=CA:TRUE
printf '[req]\ndistinguished_name=dn\nstring_mask=MASK:0x800\n[dn]\n' >"$work/bmp.cnf"
csr bmpstring -key ec.pkcs8.pem -config "$work/bmp.cnf" -subj /CN=a.corp.example

openssl req -x509 -key "$work/root.key" -sha512 -subj /CN=root -days 36500 -out root.pem
openssl x509 -req -in sha512.csr -CA root.pem -CAkey "$work/root.key" -sha512 -days 36500 -out leaf.pem
openssl crl2pkcs7 -nocrl -certfile leaf.pem -certfile root.pem -out chain.p7b
openssl pkcs7 -in chain.p7b -outform DER -out chain.p7c
openssl pkcs12 -export -in leaf.pem -inkey ec.pkcs8.pem -passout pass:secret -out leaf.p12
