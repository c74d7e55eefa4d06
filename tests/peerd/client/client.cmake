# The typed client, through `peerd control` and the commands.
covey_add_peerd_script(client client/operations.py test_jobs failures dry_runs waiting commits losses outage groups sessions)
