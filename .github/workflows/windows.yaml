# Runs the program on a real Windows. The workflow release does not wait for it.
name: windows
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
jobs:
  smoke:
    runs-on: windows-2025
    timeout-minutes: 30
    env: {CGO_ENABLED: 0}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true, cache: false}
      - run: go build -o bin/serialspan.exe ./cmd/serialspan
      - name: two agents and a gateway
        run: python tests/clients/two_agents.py bin/serialspan.exe
      - name: the service, and a second user who is refused
        run: tests/platforms/testdata/smoke.ps1 -Program bin/serialspan.exe
        shell: pwsh
      - if: failure()
        run: Get-Content -ErrorAction Continue $env:ProgramData/SerialSpan/serialspan.log
        shell: pwsh
