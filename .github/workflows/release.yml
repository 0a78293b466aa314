# Builds and publishes a release when its tag is pushed: see docs/contributing/howto/release.md.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
concurrency: ${{ github.workflow }}-${{ github.ref }}
jobs:
  build:
    runs-on: ubuntu-24.04
    container:
      image: debian:12  # the package is built with its Python and its libraries
      options: --privileged --init  # for Podman
      volumes: [/tmp]  # Podman's storage cannot be on the container's overlay
    timeout-minutes: 90
    steps:
      - run: apt-get update -q && apt-get install -qy --no-install-recommends ca-certificates git make python3-venv podman runc mmdebstrap
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      - name: Check that the tag is the version
        run: grep -Fx "__version__ = \"${GITHUB_REF_NAME#v}\"" kilonova/__init__.py
      - run: apt-get build-dep -qy ./packaging
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist/
          if-no-files-found: error
          overwrite: true
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    defaults:
      run:
        shell: bash  # with pipefail
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: sha256sum --check SHA256SUMS
        working-directory: dist
      - name: Push the images
        run: |
          podman load --input dist/kilonova-*-kolla-images.tar
          images=$(podman images --noheading --format '{{.Repository}}:{{.Tag}}' | grep '^localhost/kilonova/')
          podman login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          for image in $images; do
            podman push "$image" "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/${image#localhost/}"
          done
      - name: Create the release
        run: |
          rm dist/kilonova-*-kolla-images.tar  # a release takes no file above 2 GiB
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md |
            sed -E "s|\]\(#|](CHANGELOG.md#|g; s|\]\(([^):#]+[)#])|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/\1|g" >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Kilonova ${GITHUB_REF_NAME#v}" --notes-file notes.md dist/*
