# test_environments: --image, --conda and --pip on real daemons, with buildah, skopeo, pip and a registry on loopback.
add_custom_target(test_environments)
add_dependencies(test_environments peerd)
add_dependencies(covey_tests test_environments)
covey_add_peerd_script(environments bundles/environments.py test_environments archives programs containerfile registry pip pip_inputs pip_in_image conda)
set_tests_properties(environments.registry environments.pip_inputs environments.pip_in_image environments.conda
  PROPERTIES LABELS "cluster;full" TIMEOUT 1200)
covey_tests_download(environments.pip_in_image environments.conda)

# What a program can rely on, however it is started.
add_dependencies(test_environments peerd-sandbox)
covey_add_peerd_program(launch_command bundles/programs/command.cpp test_environments)
target_link_libraries(launch_command PRIVATE covey::process)
covey_add_peerd_script(launches bundles/launches.py test_environments host image pip conda)
set_tests_properties(launches.image launches.pip PROPERTIES TIMEOUT 900)
set_tests_properties(launches.conda PROPERTIES LABELS "cluster;full" TIMEOUT 1200)
covey_tests_download(launches.conda)
covey_add_peerd_script(projects bundles/projects.py test_environments ignored working_directory scripts libraries drivers builds hosts sandbox)

# Projects run as they do in their own folder.
covey_add_peerd_script(arrival bundles/arrival.py test_environments trees links directory arguments tools entry_points python_projects python_in_image)
covey_add_peerd_script(sending bundles/sending.py test_environments arguments renamed_files live_files own_builds dry_runs env_files
  exclusions git_settings cluster_files paths neighbours editable script_links run_variables pip_extras uv_extras)
set_tests_properties(sending.pip_extras sending.uv_extras PROPERTIES LABELS "cluster;full" TIMEOUT 900)
covey_add_peerd_script(languages bundles/languages.py test_environments make node java snakemake uv)
set_tests_properties(arrival.python_in_image languages.java languages.snakemake languages.uv PROPERTIES LABELS "cluster;full" TIMEOUT 1200)
set_tests_properties(arrival.python_projects PROPERTIES TIMEOUT 900)
