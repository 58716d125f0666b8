name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.IMAGE_REGISTRY }}
  IMAGE: ${{ vars.IMAGE_REGISTRY }}/${{ github.repository }}

jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      release: true

  build:
    name: Build for ${{ matrix.architecture }}
    # This job already pushes images, so it waits for the tests too.
    needs: test
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04, parts: npm deb image }
          - { architecture: arm64, runner: ubuntu-24.04-arm, parts: deb image }
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
      PARTS: ${{ matrix.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Check the tag and the settings
        run: |
          version=$(jq -r .version package.json)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "package.json has the version $version, so the tag must be v$version"; exit 1; }
          [ -n "$REGISTRY" ] || { echo 'Set the variable IMAGE_REGISTRY, as CONTRIBUTING.md describes'; exit 1; }

      - uses: actions/setup-node@v5
        with:
          node-version: 26

      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"

      - name: Build the files, and push the image
        run: |
          read -ra words <<<"$PARTS"
          npm run release -- "${words[@]}" --upstream --push "${IMAGE,,}:${GITHUB_REF_NAME#v}-$ARCHITECTURE"
          mv release/SHA256SUMS "release/$ARCHITECTURE.sums"

      - name: Install the package
        run: |
          sudo apt-get install --yes ./release/windlass_*.deb
          windlass catalog list

      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: release/

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true

      - name: Check the files
        run: |
          cat ./*.sums >SHA256SUMS
          sha256sum --check SHA256SUMS

      - name: Give the images of both architectures one tag
        run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          tag="${IMAGE,,}:${GITHUB_REF_NAME#v}"
          docker buildx imagetools create --tag "$tag" "$tag-amd64" "$tag-arm64"

      - name: Publish the release
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes SHA256SUMS ./windlass*
