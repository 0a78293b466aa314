# The same script that checks a change elsewhere. It installs and starts what the tests need.
name: check
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  everything:
    runs-on: ubuntu-24.04
    container:
      image: debian:12  # the tests beside real OpenStack services need its packages
      options: --privileged --init  # they make machines from namespaces
    timeout-minutes: 90
    steps:
      - run: apt-get update -q && apt-get install -qy --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the upgrade tests run earlier releases
      - run: git config --system --add safe.directory "$PWD"
      - uses: astral-sh/setup-uv@v6
      - run: uv python install && echo "$HOME/.local/bin" >>"$GITHUB_PATH"  # that of .python-version
      - run: bash .ci/run
  python:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        version: ["3.11", "3.12", "3.13", "3.14"]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.version }}
      - run: make test PYTHON=python
  action:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: ./
        id: cloud
        with:
          arguments: --hosts 10
      - run: openstack server create --flavor m1.nano --image cirros-0.6.3-x86_64-disk --network private --wait first
      - run: curl --fail "${{ steps.cloud.outputs.url }}/healthz"
