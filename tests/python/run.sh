#!/usr/bin/env bash
# usage: run.sh PYTEST_ARGUMENT...
# Installs the wheel of tools/wheel into the environment of `tools/deps python_libraries`, and runs pytest there.
set -euo pipefail
cd "$(dirname "$0")/../.."
python=build/tools/python_libraries/bin/python
$python -m pip install --quiet --root-user-action ignore --force-reinstall --no-deps build/dist/covey-*.whl
$python -m pip install --quiet --root-user-action ignore 'covey[web]'
exec $python -B -m pytest -q -p no:cacheprovider "$@"
