"""Writes the files in this directory, because rcgen cannot create delta CRLs."""

from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

START, END = datetime(2023, 1, 1, tzinfo=UTC), datetime(2040, 1, 1, tzinfo=UTC)
ROOT = x509.Name.from_rfc4514_string("CN=root")
ROOT_KEY, OTHER_KEY = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))


def write(file, builder, key=ROOT_KEY, digest=hashes.SHA256):
    Path(__file__).with_name(file).write_bytes(builder.sign(key, digest()).public_bytes(serialization.Encoding.PEM))


def certificate(subject, key, serial, extension):
    builder = x509.CertificateBuilder(ROOT, subject, key.public_key(), serial, START, END)
    return builder.add_extension(extension, critical=True)


def crl(number, reason):
    entry = x509.RevokedCertificateBuilder(7, START).add_extension(x509.CRLReason(reason), critical=False)
    builder = x509.CertificateRevocationListBuilder(ROOT, START, END).add_revoked_certificate(entry.build())
    return builder.add_extension(x509.CRLNumber(number), critical=False)


names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier("spiffe://acme.example/apps/web")])
write("root.pem", certificate(ROOT, ROOT_KEY, 1, x509.BasicConstraints(ca=True, path_length=None)))
write("leaf.pem", certificate(x509.Name.from_rfc4514_string("CN=web"), OTHER_KEY, 7, names))
write("complete.crl", crl(1, x509.ReasonFlags.certificate_hold))
delta = crl(2, x509.ReasonFlags.remove_from_crl).add_extension(x509.DeltaCRLIndicator(1), critical=True)
write("delta.crl", delta)
write("forged.crl", delta, OTHER_KEY, hashes.SHA224)
