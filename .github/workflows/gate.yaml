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
          - test-all LANE=timed
          - test-all LANE=alone
          - test-all LANE=units
    uses: ./.github/workflows/make.yaml
    with: {target: "${{ matrix.target }}"}
