covey_add_peerd_script(replicas apps/replicas.py test_apps health draining resources changes peers restored)
covey_add_peerd_script(app_hosts apps/hosts.py test_apps failures operations)
set_tests_properties(app_hosts.failures app_hosts.operations PROPERTIES LABELS "hosts;test_apps")
covey_add_peerd_script(gateway apps/gateway.py test_apps token tls own_tls sharing scale damaged ordinary busy)
set_tests_properties(gateway.busy PROPERTIES LABELS "cluster;full")
covey_add_peerd_script(deployments apps/deployments.py test_apps builds options gateways gpus tokens health
  hidden_token kept_access guard sessions reserved stale tcp)
covey_add_peerd_script(app_losses apps/losses.py test_apps rollback files listener cut cookies
  addresses variables background model_pages health_redirect new_secret repeated own_port during_roll exclusions
  later_build entering crashing)
covey_add_peerd_script(app_model apps/model.py test_apps privileged unprivileged)
set_tests_properties(app_model.privileged app_model.unprivileged PROPERTIES LABELS "hosts;test_apps")
