# The release tool takes owner and registry from GITHUB_REPOSITORY, so a fork publishes under its own name.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  gate:
    uses: ./.github/workflows/gate.yaml
  release:
    needs: gate
    runs-on: ubuntu-24.04
    permissions: {contents: write, packages: write, id-token: write, attestations: write}
    env:
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true, cache: false}
      - run: make release
      - uses: actions/attest-build-provenance@v3
        with: {subject-checksums: dist/SHA256SUMS}
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
      - uses: actions/attest-build-provenance@v3
        with: {subject-checksums: dist/DIGESTS}
