//! Tests of completions, man pages, alerts and the site, and of upgrading and moving in. The checks are in the Python
//! scripts in `shipping/`.

use crate::scripts::run_shipping_script;

#[test]
fn bash_zsh_and_fish_complete_commands() {
    run_shipping_script("completions.py");
}

#[test]
fn every_command_has_a_man_page() {
    run_shipping_script("man_pages.py");
}

#[test]
fn alerts_and_dashboard_match_a_running_cluster() {
    run_shipping_script("monitoring.py");
}

#[test]
fn config_check_names_what_changed_for_an_old_file() {
    run_shipping_script("upgrade.py");
}

#[test]
fn site_has_every_page_and_no_dead_link() {
    run_shipping_script("docs_site.py");
}

#[test]
fn import_copies_an_account_through_the_api_of_conjur() {
    run_shipping_script("import_conjur.py");
}

#[test]
fn import_copies_key_value_mounts_of_openbao() {
    run_shipping_script("import_vault.py");
}

#[test]
fn imported_policies_give_no_more_access_than_openbao() {
    run_shipping_script("import_vault_access.py");
}
