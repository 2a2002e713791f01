# SPDX-License-Identifier: MPL-2.0
#
# Makes a release from a tag such as v0.2.0. The repository variable IMAGE_REGISTRY says where
# the image goes: with registry.example.com/team, to registry.example.com/team/apikeys:v0.2.0.
# The secrets REGISTRY_USER and REGISTRY_PASSWORD are the login there.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  settings:
    runs-on: ubuntu-24.04
    steps:
      - run: ': "${REGISTRY:?set the repository variable IMAGE_REGISTRY}"'
        env:
          REGISTRY: ${{ vars.IMAGE_REGISTRY }}

  ci:
    needs: settings
    uses: ./.github/workflows/ci.yml

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write # the release
      id-token: write # the signature of the provenance
      attestations: write
    env:
      REGISTRY: ${{ vars.IMAGE_REGISTRY }}
      IMAGE: ${{ vars.IMAGE_REGISTRY }}/apikeys:${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      # No caches: another workflow could have written them.
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: 20
          package-manager-cache: false
      - run: sudo apt-get -qq update && sudo apt-get -qq install -y buildah python3-pip python3-setuptools python3-wheel
      - run: make dist VERSION="$GITHUB_REF_NAME"
      - run: make image VERSION="$GITHUB_REF_NAME" IMAGE="$IMAGE" ARCHITECTURES='amd64 arm64' CONTAINER_TOOL=buildah
      - name: Push the image
        id: image
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          buildah login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}" <<<"$REGISTRY_PASSWORD"
          buildah manifest push --all --digestfile dist/digest "$IMAGE" "docker://$IMAGE"
          echo "digest=$(cat dist/digest)" >>"$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v4
        with:
          subject-name: ${{ vars.IMAGE_REGISTRY }}/apikeys
          subject-digest: ${{ steps.image.outputs.digest }}
      - uses: actions/attest-build-provenance@v4
        with:
          subject-checksums: dist/release/SHA256SUMS
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
          DIGEST: ${{ steps.image.outputs.digest }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          gh release create "$GITHUB_REF_NAME" dist/release/* --verify-tag --prerelease="$PRERELEASE" --notes \
            "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md). The image is \`$IMAGE@$DIGEST\`."
