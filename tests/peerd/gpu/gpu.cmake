# Daemons on imitated GPU hosts.
covey_add_peerd_script(gpu_host gpu/hosts.py test_jobs namespaces namespaces_without_root device_files mig mig_in_python
  user_jobs settings verbs efa tcp slingshot)
covey_add_peerd_script(gpu_host gpu/idle.py test_jobs idle_replicas idle_quota)
