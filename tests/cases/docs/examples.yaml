# For each entry of docs/examples, a test that executes it with the program that it is written for; file, or file::name.
# Parsing it or checking it against a schema does not count. An entry without a row says in its first lines that no
# test runs it (tests/docs/test_commands.py).

bind-rank: e2e/guest/test_guest_switches.py::test_the_wrapper_runs_each_rank_on_the_cpus_of_its_gpu
config.yaml: e2e/cluster/test_plain_manifests.py::test_the_example_configuration_spreads_vfs_and_serves_widgets
daemonset.yaml: e2e/cluster/test_plain_manifests.py::test_the_example_daemon_set_serves_and_packs
dpdk.yaml: e2e/guest/test_guest_dpdk.py
kind: e2e/cluster/test_quickstart.py::test_the_page
namespace.yaml: e2e/cluster/test_guide.py::test_the_readme_then_the_upgrade_then_the_removal
nvidia-smi-topo.txt: tests/docs/test_commands.py::test_command_works
pod-sizes.jq: tests/docs/test_pod_sizes.py::test_a_pod_that_fits_only_alone_is_rejected
quickstart-pods.yaml: e2e/cluster/test_guide.py::test_the_readmes_quickstart_shows_a_gain
redirect-vendor-plugins.yaml: e2e/cluster/test_redirect.py
scenario*.yaml: tests/simulate/test_cli_simulate.py::test_an_example_fits_100_columns
split-daemonset.jq: e2e/operators/test_node_pool.py::test_a_split_daemon_set_redirects_labelled_nodes_only
story-[1-5].yaml: tests/docs/test_stories_page.py::test_a_story
test-pod.yaml: e2e/cluster/test_guide.py::test_the_readme_then_the_upgrade_then_the_removal
values.yaml: e2e/cluster/test_guide.py::test_the_readme_then_the_upgrade_then_the_removal
widgets.yaml: e2e/cluster/test_plain_manifests.py::test_the_example_configuration_spreads_vfs_and_serves_widgets
