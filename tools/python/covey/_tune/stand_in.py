"""The file that a trial names as its script. Spawned processes import it, and launchers such as Lightning's run it for each further rank.

The real script would start another study.
"""

import json
import os
import sys

if __name__ in ("__main__", "__mp_main__") and "_COVEY_TUNE_TRIAL" in os.environ:
    if __name__ == "__main__":
        sys.path[:] = json.loads(os.environ["_COVEY_TUNE_TRIAL"])["paths"]
    from covey._tune.script import run_again

    run_again(globals())
elif __name__ == "__main__":
    sys.exit("covey.tune: a trial must pass its environment variables to the ranks that it starts")
