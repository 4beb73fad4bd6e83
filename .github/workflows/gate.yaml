name: gate
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        target: # together, every test
          - lint
          - test
          - test-all LANE=builds
          - test-all LANE=simulation
          - test-all LANE=kubernetes
          - test-all LANE=hosts
          - test-all LANE=cable
          - test-all LANE=systems
          - test-all LANE=homeassistant
          - test-all LANE=timed
          - test-all LANE=alone
          - test-all LANE=units
    uses: ./.github/workflows/make.yaml
    with: {target: "${{ matrix.target }}"}
  unprivileged: # offline, without IPv6 and without the history; tests that lack a capability may skip here
    name: go test as user ${{ matrix.user }}
    strategy:
      fail-fast: false
      matrix:
        user: [0, 1000]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: |
          rm -rf .git
          docker build --tag tests --file - . <<'END'
          FROM golang:1.27-bookworm
          RUN useradd --create-home --uid 1000 tester
          USER ${{ matrix.user }}
          COPY --chown=${{ matrix.user }} . /src
          WORKDIR /src
          RUN go mod download
          END
      - run: docker run --rm --init --network none --sysctl net.ipv6.conf.all.disable_ipv6=1 tests go test ./...
