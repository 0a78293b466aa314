# `make test-full`, each part in a job of its own, so that a failed part can be run again alone.
name: full
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
      openstack: ${{ steps.list.outputs.openstack }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: |
          make list-parts | jq -Rr 'split(" ") | map(select(test("^openstack-|-kvm$"))) as $openstack
            | "names=\(. - $openstack)", "openstack=\($openstack)"' >>"$GITHUB_OUTPUT"
  part:
    needs: parts
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the upgrade tests run earlier releases
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: sudo git config --system --add safe.directory "$PWD"
      - run: sudo --preserve-env=CI env "PATH=$PATH" .ci/with-services --full make test-full "PARTS=$PART"
        env:
          PART: ${{ matrix.name }}
  openstack:
    needs: parts
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --privileged --init  # the tests make machines from namespaces
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.parts.outputs.openstack) }}
    steps:
      - run: apt-get update -q && apt-get install -qy --no-install-recommends ca-certificates git make python3 python3-venv
      - uses: actions/checkout@v4
      - run: make test-openstack "PARTS=$PART"
        env:
          PART: ${{ matrix.name }}
          KILONOVA_TEST_NO_SKIPS: "1"
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.name }}
          path: |
            /tmp/kilonova-openstack*/log
            build/openstack
