# The text of --help, and the aliases of commands and options.
covey_add_peerd_script(usage cli/usage.py test_commands help completion restarts remove)
