# Runs a make target as root on Debian, where tests can make namespaces, mounts and virtual machines.
name: make
on:
  workflow_call:
    inputs:
      target: {type: string, required: true}
permissions: {contents: read}
jobs:
  make:
    name: make ${{ inputs.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
      volumes: ["/tmp/tests:/tmp"] # overlayfs can't keep a layer in the container's own overlayfs
    env:
      SERIALSPAN_TEST_REQUIRE: 1 # no test may skip
      VULNDB: https://vuln.go.dev # the scan for advisories must run
      GIT_CONFIG_COUNT: 1 # the runner's user owns the checkout
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - run: chmod 1777 /tmp # Docker makes the volume with mode 0755, and apt downloads as another user
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false} # tests build earlier releases
      - uses: mamba-org/setup-micromamba@v3
        with: {init-shell: none}
      - run: tests/with-tools make ${{ inputs.target }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with: {name: "${{ inputs.target }}", path: "**/testdata/fuzz/**", if-no-files-found: ignore, overwrite: true}
