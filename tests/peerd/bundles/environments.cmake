# test_environments: --image, --conda and --pip on real daemons, with buildah, skopeo, pip and a registry on loopback.
add_custom_target(test_environments)
add_dependencies(test_environments peerd)
add_dependencies(covey_tests test_environments)
covey_add_peerd_script(environments bundles/environments.py test_environments archives programs containerfile registry pip pip_inputs pip_in_image conda)
set_tests_properties(environments.registry environments.pip_inputs environments.pip_in_image environments.conda
  PROPERTIES LABELS "cluster;full" TIMEOUT 1200)
