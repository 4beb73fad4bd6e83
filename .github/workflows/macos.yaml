# Runs the preview for macOS on a real Mac. The workflow release does not wait for it.
name: macos
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
jobs:
  macos:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true, cache: false}
      - run: make build
      - name: two agents and a gateway
        run: python3 tests/clients/two_agents.py bin/serialspan
      - name: the LaunchDaemon
        run: |
          sudo bin/serialspan init --name mac
          sudo bin/serialspan service install
          plutil -lint /Library/LaunchDaemons/io.github.serialspan.plist
          for _ in $(seq 30); do sudo bin/serialspan status && break; sleep 1; done
          sudo bin/serialspan status # exits with 5 if no agent runs
          sudo bin/serialspan service install
          sudo bin/serialspan service uninstall
      - if: failure()
        run: sudo cat /var/log/serialspan.log
