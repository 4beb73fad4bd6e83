name: night
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  soak:
    uses: ./.github/workflows/make.yaml
    with: {target: soak SOAK=120m}
  fuzz:
    uses: ./.github/workflows/make.yaml
    with: {target: fuzz FUZZ=1m}
  repeat: # finds flaky tests; each run has its own machine, and so no cached results
    strategy:
      fail-fast: false
      matrix:
        run: [1, 2, 3, 4, 5]
    uses: ./.github/workflows/make.yaml
    with: {target: test}
