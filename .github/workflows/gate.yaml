name: gate
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
jobs:
  gate:
    uses: ./.github/workflows/make.yaml
    with: {target: gate}
