# Pushes a release's image when a maintainer publishes its draft (RELEASING.md). It builds nothing.
name: Image

on:
  release:
    types: [published]

permissions:
  contents: read
  packages: write

jobs:
  push:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      TAG: ${{ github.event.release.tag_name }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: sudo tools/debian-packages skopeo
      - run: gh release download "$TAG" --dir=target/dist --pattern='*.oci.tar' --pattern=SHA256SUMS
      - run: skopeo login --username="$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
      - run: tools/packaging/push target/dist "ghcr.io/$GH_REPO" "$TAG"
