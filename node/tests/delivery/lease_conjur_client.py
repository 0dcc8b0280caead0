"""Fetches a variable twice and once in a batch with PyPI `conjur-api`, which has its own Python environment.

The argument is the variable, and the login is in the CONJUR_* environment variables. Prints one value per line."""

import asyncio
import sys
from os import environ

from conjur_api import Client
from conjur_api.models import ConjurConnectionInfo, CredentialsData, SslVerificationMode
from conjur_api.providers import AuthnAuthenticationStrategy, SimpleCredentialsProvider


async def main(variable):
    url, provider = environ["CONJUR_APPLIANCE_URL"], SimpleCredentialsProvider()
    provider.save(CredentialsData(url, environ["CONJUR_AUTHN_LOGIN"], api_key=environ["CONJUR_AUTHN_API_KEY"]))
    client = Client(ConjurConnectionInfo(url, environ["CONJUR_ACCOUNT"], environ["CONJUR_CERT_FILE"]),
                    authn_strategy=AuthnAuthenticationStrategy(provider),
                    ssl_verification_mode=SslVerificationMode.CA_BUNDLE)
    for _ in range(2):
        print((await client.get(variable)).decode())
    print((await client.get_many("conjur/issuers/shop/url", variable))[variable])


asyncio.run(main(sys.argv[1]))
