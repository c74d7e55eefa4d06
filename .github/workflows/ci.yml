# tools/lint checks this workflow with actionlint. It has not run on a hosted service.
#
# Each job runs as root in a Debian 12 container, where the project's scripts install the other packages that they need.
# --init reaps orphaned processes, which the container's first process would leave as zombies.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

env:
  DEBIAN_FRONTEND: noninteractive
  CCACHE_DIR: /var/cache/ccache
  CCACHE_MAXSIZE: 2G

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: debian:12
      # Tests create namespaces and mounts, and are skipped without the right to do so.
      options: --init --privileged --shm-size 4g
    steps:
      - name: Install what the actions need
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends ca-certificates git zstd
          git config --system safe.directory '*' # the runner's user owns the checkout
      - name: Allow user namespaces for the tests that run without root
        run: |
          setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          if [[ -e $setting ]]; then echo 0 > "$setting"; fi
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # without the commit in .ci/tidy-base, clang-tidy checks every file
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/cache/restore@v5
        id: ccache
        with:
          path: ${{ env.CCACHE_DIR }}
          key: ccache-checks-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ccache-checks-
      - run: .ci/run
        timeout-minutes: 135 # below the job's limit, so that the cache and the logs are still saved
      - uses: actions/cache/save@v5
        if: ${{ !cancelled() && steps.ccache.outcome == 'success' }}
        with:
          path: ${{ env.CCACHE_DIR }}
          key: ${{ steps.ccache.outputs.cache-primary-key }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: logs
          path: |
            build/*.log
            build/*/configure.log
            build/*/tests.xml
            build/*/Testing/Temporary/LastTest.log
          retention-days: 14

  wheels:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:12 # a wheel that is built here installs with glibc 2.34 or later
      options: --init --shm-size 4g
    steps:
      - name: Install what the actions need
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends ca-certificates git zstd
          git config --system safe.directory '*' # the runner's user owns the checkout
      - name: Install CPython's executor tests
        run: apt-get install -y -qq --no-install-recommends libpython3.11-testsuite
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/cache@v5
        with:
          path: ${{ env.CCACHE_DIR }}
          key: ccache-wheels-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ccache-wheels-
      # tools/wheel empties build/dist, so each wheel is copied before the next is built.
      - name: Build and test the wheel for Debian's Python
        run: |
          tools/wheel
          tests/python/install.sh wheel
          mkdir build/wheels
          cp build/dist/covey-*.whl build/wheels
      - name: Build and test the wheels for the oldest and the newest Python
        run: |
          . tools/lib.sh
          for version in 3.10 3.14; do # as in the suite `wheels` of .ci/suites.ini
            conda_install "python$version" "python=$version" pip
            python=$PWD/build/tools/python$version/bin/python
            tools/wheel "$python"
            tests/python/install.sh wheel "$python"
            cp build/dist/covey-*.whl build/wheels
          done
      - uses: actions/upload-artifact@v6
        with:
          name: wheels
          path: build/wheels/*.whl
          if-no-files-found: error
          retention-days: 14

  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      options: --init
    steps:
      - name: Install what the actions need
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends ca-certificates git zstd
          git config --system safe.directory '*' # the runner's user owns the checkout
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/cache@v5
        with:
          path: ${{ env.CCACHE_DIR }}
          key: ccache-site-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ccache-site-
      - run: tools/site # also builds peerd, for the reference of its commands
      - uses: actions/upload-artifact@v6
        with:
          name: site
          path: build/site
          if-no-files-found: error
          retention-days: 14
