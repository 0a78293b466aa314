# `make test-full`, in jobs that derive from tools/parts.toml, so that a failed one can be run again alone.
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
      ubuntu: ${{ steps.list.outputs.ubuntu }}
      debian: ${{ steps.list.outputs.debian }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: python3 -m tools.run_parts --github full >>"$GITHUB_OUTPUT"
  part:
    needs: parts
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.parts.outputs.ubuntu) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the upgrade tests run earlier releases
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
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
        name: ${{ fromJSON(needs.parts.outputs.debian) }}
    steps:
      - run: apt-get update -q && apt-get install -qy --no-install-recommends bzip2 ca-certificates git make python3 python3-venv
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --system --add safe.directory "$PWD"
      - uses: astral-sh/setup-uv@v6
      - run: uv python install && echo "$HOME/.local/bin" >>"$GITHUB_PATH"  # that of .python-version
      - run: .ci/with-services make test-full "PARTS=$PART"
        env:
          PART: ${{ matrix.name }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.name }}
          path: |
            /tmp/kilonova-openstack*/log
            build/openstack
