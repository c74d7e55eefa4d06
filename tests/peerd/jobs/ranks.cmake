# --ranks. The case ddp needs PyTorch, from tools/deps baselines, and frameworks.* need tools/deps frameworks.
add_dependencies(test_jobs peerd-run)
covey_add_peerd_script(ranks jobs/ranks.py test_jobs local across submitted volumes)
covey_add_peerd_script(signals jobs/signals.py test_jobs local across image)
covey_add_peerd_script(ranks jobs/ddp.py full ddp)
covey_add_peerd_script(frameworks jobs/frameworks.py full jax xgboost accelerate)
set_tests_properties(ranks.ddp frameworks.jax frameworks.xgboost frameworks.accelerate PROPERTIES LABELS "hosts;full" TIMEOUT 1200)
