# On a tag vX.Y.Z. docs/development/releasing.md says what it makes, and which settings of the repository it needs.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  DOWNLOAD_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
  DEB_MAINTAINER: ${{ vars.DEB_MAINTAINER }}
defaults:
  run:
    shell: bash # Only when it is named does a pipe fail with its first command.
jobs:
  check:
    uses: ./.github/workflows/check.yml
  # A job of its own: the build scripts of crates must not be able to push or sign.
  build:
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, arch: amd64, target: x86_64-unknown-linux-musl}
          - {runner: ubuntu-24.04-arm, arch: arm64, target: aarch64-unknown-linux-musl}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      STATIC: target/static/${{ matrix.arch }}
      TRIPLE: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version: "1.27", cache: false}
      - name: The tag is the version of the workspace
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: make static
      - name: The programs start without any library, as in the image
        run: |
          xargs -I PROGRAM sudo chroot "$STATIC" /PROGRAM --version <packaging/programs.txt
          sudo chroot "$STATIC" /helm version
      - name: Bills of materials
        run: |
          cargo install --locked cargo-cyclonedx@0.5.9
          cargo cyclonedx --format json --target "$TRIPLE"
          while read -r program; do
            cp "$(git ls-files --others --exclude-standard "*/$program.cdx.json")" "$STATIC"
          done <packaging/programs.txt
      - run: make dist
      # Only the files of this architecture. The publish job makes the others once, from its own checkout.
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: build-${{ matrix.arch }}
          path: |
            target/static
            target/dist/*-linux-musl.tar.gz
            target/dist/*.deb
          if-no-files-found: error
  publish:
    needs: [check, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write # the release and its files
      id-token: write # the identity that signs
      attestations: write # the provenance
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version: "1.27", cache: false}
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: {pattern: build-*, merge-multiple: true, path: target}
      - run: scripts/dist/finish target/dist
      # crane, helm and cosign all read Docker's login.
      - run: |
          : "${REGISTRY:?set this variable of the repository}"
          docker login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_PASSWORD"
        env:
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: scripts/publish --sign "$REGISTRY" target/static >target/dist/digests.txt
      - run: scripts/publish --sign --core "$REGISTRY" target/static >>target/dist/digests.txt
      - name: Checksums of the files, the image and the charts
        run: |
          cd target/dist
          sha256sum digests.txt >>SHA256SUMS
          sed -E 's/(.*)@sha256:(.*)/\2  \1/' digests.txt | cat SHA256SUMS - >../../subjects
      - name: SLSA provenance
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with: {subject-checksums: subjects}
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes target/dist/*
        env: {GH_TOKEN: "${{ github.token }}"}
