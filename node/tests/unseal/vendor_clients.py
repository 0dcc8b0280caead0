"""Checks the simulations of Azure Key Vault and Google Cloud KMS with the vendors' packages, so that they do not merely
repeat the assumptions of Conclave. Its arguments are the program and a directory."""

import os
import sys
import time

import azure_key_vault
import google_kms
from azure.core.credentials import AccessToken
from azure.core.exceptions import HttpResponseError
from azure.keyvault.keys.crypto import CryptographyClient, KeyWrapAlgorithm
from google.api_core.exceptions import GoogleAPICallError
from google.cloud import kms
from google.oauth2.credentials import Credentials
from harness import run_all
from simulation import CA_FILE

PLAIN = bytes(range(224, 256))
OAEP_256 = KeyWrapAlgorithm.rsa_oaep_256


def allow_only_loopback(event, arguments):
    if event == "socket.getaddrinfo":
        assert arguments[0] in ("localhost", "127.0.0.1"), f"a package tried to reach {arguments[0]}"


def status_of(call, *arguments, **options):
    """The HTTP status of a call that must fail."""
    try:
        call(*arguments, **options)
    except HttpResponseError as error:
        return error.status_code
    except GoogleAPICallError as error:
        return error.code
    raise AssertionError("the call succeeded")


class StaticCredential:
    def __init__(self, token):
        self.token = token

    def get_token(self, *scopes, **_):
        assert scopes == (f"{azure_key_vault.AUDIENCE}/.default",), scopes
        return AccessToken(self.token, int(time.time()) + 3600)


def azure_client(vault, key_id, audience=azure_key_vault.AUDIENCE, api_version="7.4"):
    credential = StaticCredential(vault.issue("package", audience))
    # The audience is not the domain of a vault on localhost.
    return CryptographyClient(key_id, credential, api_version=api_version, verify_challenge_resource=False)


def azure_package_wraps_and_unwraps():
    vault = azure_key_vault.AzureKeyVault()
    name = f"{vault.url}/keys/{azure_key_vault.KEY}"
    first = f"{name}/{max(vault.versions)}"
    wrapped = azure_client(vault, name).wrap_key(OAEP_256, PLAIN).encrypted_key
    assert vault.requests[-1].endswith("/wrapkey"), vault.requests

    # With the public key, the package encrypts by itself, which checks the padding of the simulation.
    vault.may_read_key = True
    client = azure_client(vault, first)
    wrapped_locally = client.wrap_key(OAEP_256, PLAIN).encrypted_key
    assert vault.requests[-1].startswith("GET "), vault.requests
    vault.may_read_key = False

    vault.rotate()
    assert [client.unwrap_key(OAEP_256, one).key for one in [wrapped, wrapped_locally]] == [PLAIN, PLAIN]
    assert status_of(azure_client(vault, name).unwrap_key, OAEP_256, wrapped) == 400
    assert status_of(client.unwrap_key, KeyWrapAlgorithm.rsa_oaep, wrapped) == 400
    assert status_of(azure_client(vault, first, api_version="7.3").unwrap_key, OAEP_256, wrapped) == 400
    assert status_of(azure_client(vault, first, "https://storage.azure.com").unwrap_key, OAEP_256, wrapped) == 401
    vault.retire()
    assert status_of(client.unwrap_key, OAEP_256, wrapped) == 403


def google_client(service, token):
    options = {"api_endpoint": service.url}
    return kms.KeyManagementServiceClient(credentials=Credentials(token), transport="rest", client_options=options)


def google_package_encrypts_and_decrypts():
    service = google_kms.GoogleKms()
    client = google_client(service, service.issue())
    common = {"name": google_kms.KEY, "additional_authenticated_data": google_kms.AUTHENTICATED_DATA}
    encrypted = client.encrypt(common | {"plaintext": PLAIN})
    assert client.parse_crypto_key_version_path(encrypted.name)["crypto_key_version"] == "1"
    request = common | {"ciphertext": encrypted.ciphertext}
    for is_primary in [True, False]:
        decrypted = client.decrypt(request)
        assert (decrypted.plaintext, decrypted.used_primary) == (PLAIN, is_primary)
        service.rotate()
    assert status_of(client.decrypt, request | {"additional_authenticated_data": b"other"}) == 400
    assert status_of(client.decrypt, request | {"name": f"{google_kms.KEY}2"}) == 404
    service.retire()
    assert status_of(client.decrypt, request) == 400


sys.addaudithook(allow_only_loopback)
os.environ |= {"REQUESTS_CA_BUNDLE": str(CA_FILE), "no_proxy": "*"}
run_all([azure_package_wraps_and_unwraps, google_package_encrypts_and_decrypts])
