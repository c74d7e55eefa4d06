#!/usr/bin/env bash
# usage: install.sh wheel|git|state [PYTHON]
# Installs the package into a new virtual environment outside the checkout, and runs the README's example and peerd there.
# With `wheel` it uses that of tools/wheel, without a compiler in PATH, and with the default Python also runs CPython's executor tests.
# `git` builds HEAD. `state` runs the tests of globals and modules on the wheel instead, because they depend on Python's version.
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
unset PYTHONPATH
"${2:-/usr/bin/python3}" -m venv env

if [[ $1 == state ]]; then
    env/bin/pip install --quiet --only-binary :all: "$top"/build/dist/covey-*.whl pytest numpy
    env/bin/python -B -m pytest -q -p no:cacheprovider "$top"/tests/python/test_{state,pickling,module_variables,random_numbers,random_scripts}.py
    exit
elif [[ $1 == wheel ]]; then
    PATH=$work/env/bin env/bin/pip install --quiet --only-binary :all: "$top"/build/dist/covey-*.whl
    "$top/build/tools/python/bin/auditwheel" show "$top"/build/dist/covey-*.whl | xargs | grep 'consistent with the following platform tag: manylinux_2_34_'
    env/bin/python -B "$top/tests/python/wheel_contents.py"
else
    env/bin/pip install --quiet "git+file://$top@$(git -C "$top" rev-parse HEAD)"
fi

# shellcheck disable=SC2016  # the backticks are Markdown's
sed -n '/^```python$/,/^```$/{/^```/!p}' "$top/README.md" > example.py
for command in 'python example.py' 'peerd run -n 3 python example.py'; do
    # shellcheck disable=SC2086  # a command line
    [[ $(PATH=$work/env/bin $command) == 17984 ]]
    echo "ok: $command"
done
env/bin/covey-tune --peers 2 --trials 2 --param x=uniform:0:1 --minimize loss echo loss '{x}' | grep '^best: '
env/bin/python "$top/examples/python/tune_function.py"
if [[ $1 == wheel && ! ${2:-} ]]; then env/bin/python -B "$top/tests/python/cpython_executor.py"; fi
