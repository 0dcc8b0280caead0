"""Runs the cases for unsealing with a KMS side by side. Its arguments are the program and a directory."""

from concurrent.futures import ThreadPoolExecutor

import lost_key
import methods
import migration
import outages
from aws_kms import AwsKms
from azure_key_vault import AzureKeyVault
from google_kms import GoogleKms
from harness import Case, run, run_all, started
from transit import Transit, openbao


def for_each(function, prefix, services):
    """One case for each service, which is created only if its case runs."""

    def case(label, create):
        return Case(lambda: function(f"{prefix}-{label}", create()), name=f"{function.__name__}-{label}")

    return [case(label, create) for label, create in services.items()]


def main():
    with openbao() as bao, ThreadPoolExecutor(4) as pool:
        with_web_identity = {"aws": AwsKms, "azure": AzureKeyVault}
        services = {"transit": lambda: Transit(bao), **with_web_identity, "google": GoogleKms}
        namespace = {"namespace": lambda: Transit(bao, in_namespace=True)}
        fixed = {"transit": lambda: Transit(bao, fixed=True), "aws": lambda: AwsKms(fixed=True)}
        independent = started(pool, [
            Case(outages.revoked_credential_causes_only_a_warning, bao),
            Case(outages.short_token_is_kept_alive_and_its_end_is_announced, bao),
            Case(outages.rejected_secret_id_does_not_lock_the_role, bao),
            Case(outages.node_waits_for_its_kms),
            Case(outages.shares_are_discarded_after_ten_minutes),
            Case(migration.voters_move_to_three_methods_without_a_failed_request,
                 [Transit(bao), AwsKms(), AzureKeyVault()]),
            *for_each(outages.token_file_is_read_for_each_attempt_and_has_no_fallback, "token", with_web_identity),
            *for_each(methods.node_restarts_with_each_source_of_credentials, "sources", services | namespace),
            *for_each(methods.node_follows_the_versions_of_its_key, "versions", services),
            *for_each(methods.node_starts_from_the_golden_file, "golden", services | fixed),
        ])
        run_all([*lost_key.cases(bao), *independent])


run(main)
