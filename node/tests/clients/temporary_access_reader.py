"""Reads a secret with one client of `conjur-api` for each line of input, and prints the value or the status."""

import asyncio
import os
import sys

from conjur_api import Client
from conjur_api.errors.errors import HttpStatusError
from conjur_api.models import ConjurConnectionInfo, CredentialsData, SslVerificationMode
from conjur_api.providers import AuthnAuthenticationStrategy, SimpleCredentialsProvider

URL, KEY = os.environ["CONJUR_APPLIANCE_URL"], os.environ["CONJUR_AUTHN_API_KEY"]


async def main():
    provider = SimpleCredentialsProvider()
    provider.save(CredentialsData(username=os.environ["CONJUR_AUTHN_LOGIN"], password=KEY, api_key=KEY, machine=URL))
    client = Client(
        ConjurConnectionInfo(conjur_url=URL, account="dev", cert_file=os.environ["CONJUR_CERT_FILE"]),
        authn_strategy=AuthnAuthenticationStrategy(provider),
        ssl_verification_mode=SslVerificationMode.CA_BUNDLE,
        async_mode=True,
    )
    for name in sys.stdin:
        try:
            print((await client.get(name.strip())).decode(), flush=True)
        except HttpStatusError as error:
            print(error.status, flush=True)


asyncio.run(main())
