# What must pass before a merge, and before a release. It gets no secret, because it runs the code of pull requests.
name: check
on:
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version: "1.27", cache: false}
      # Ubuntu's AppArmor profile forbids BIND the temporary folders of the tests.
      - run: make net && { sudo apparmor_parser --remove /etc/apparmor.d/usr.sbin.named || true; }
      # As root, because tests start pods and make networks. Ubuntu's Chromium is a snap.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" CHROMIUM=google-chrome .ci/run
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - run: make advisories
  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      # Lets the pinned compiler use sanitizers, so that a new nightly cannot stop a release.
      RUSTC_BOOTSTRAP: "1"
      GOLDEN: common/object/tests/golden
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - run: cargo install --locked cargo-fuzz@0.13.2
      # With the versions of the crates that we ship.
      - run: cp Cargo.lock fuzz/ && mkdir -p fuzz/corpus/{header,keyring_open,catalog_row}
      - run: cargo fuzz run header fuzz/corpus/header "$GOLDEN/plain" "$GOLDEN/cbor" -- -max_total_time=120 -timeout=10
      - run: cargo fuzz run catalog_row fuzz/corpus/catalog_row "$GOLDEN/plain" "$GOLDEN/cbor" -- -max_total_time=120 -timeout=10
      - run: cargo fuzz run keyring_open fuzz/corpus/keyring_open "$GOLDEN/encrypted" -- -max_total_time=120 -timeout=10
      - if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: {name: fuzz-findings, path: fuzz/artifacts}
