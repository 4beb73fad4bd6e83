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
