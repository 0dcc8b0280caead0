"""Sets and reads variables with PyPI `conjur-api`, which has its own Python environment.

Arguments: URL CA_FILE LOGIN ID[=VALUE]..., with the API key on standard input. Prints the value of each variable, or
the status of the error, as a JSON array."""

import asyncio
import json
import sys

from conjur_api import Client
from conjur_api.errors.errors import HttpStatusError
from conjur_api.models import ConjurConnectionInfo, CredentialsData, SslVerificationMode
from conjur_api.providers import AuthnAuthenticationStrategy, SimpleCredentialsProvider


async def set_and_read(client, variable, value=None):
    try:
        if value is not None:
            await client.set(variable, value)
        return (await client.get(variable)).decode()
    except HttpStatusError as error:
        return error.status


async def main(url, ca_file, login, *steps):
    provider = SimpleCredentialsProvider()
    provider.save(CredentialsData(username=login, api_key=sys.stdin.read(), machine=url))
    client = Client(ConjurConnectionInfo(conjur_url=url, account="dev", cert_file=ca_file),
                    authn_strategy=AuthnAuthenticationStrategy(provider),
                    ssl_verification_mode=SslVerificationMode.CA_BUNDLE)
    print(json.dumps([await set_and_read(client, *step.split("=", 1)) for step in steps]))


asyncio.run(main(*sys.argv[1:]))
