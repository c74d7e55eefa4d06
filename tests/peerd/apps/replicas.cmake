covey_add_peerd_script(replicas apps/replicas.py test_apps health draining resources changes peers restored)
covey_add_peerd_script(app_hosts apps/hosts.py test_apps failures operations)
set_tests_properties(app_hosts.failures app_hosts.operations PROPERTIES LABELS "hosts;test_apps")
