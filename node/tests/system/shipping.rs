//! Tests of the packages, the image, the chart and the release. The checks are in the Python scripts in `shipping/`.

use crate::scripts::run_shipping_script;

#[test]
fn three_machines_with_systemd_follow_the_page_about_packages() {
    run_shipping_script("packages.py");
}

#[test]
fn planned_operations_behind_haproxy_fail_no_request() {
    run_shipping_script("operations.py");
}

#[test]
fn image_runs_read_only_without_capabilities() {
    run_shipping_script("image.py");
}

#[test]
fn chart_installs_and_upgrades_and_its_commands_form_a_cluster() {
    run_shipping_script("chart.py");
}

#[cfg(feature = "kubelet-tests")]
#[test]
fn pods_of_the_chart_survive_upgrade_outage_and_a_lost_volume() {
    run_shipping_script("chart_pods.py");
}

#[test]
fn release_is_signed_repeatable_and_readable_by_a_scanner() {
    run_shipping_script("release.py");
}
