version: 2
updates:
  # What a release is built from. The Kubernetes module requires the root module, so they change in one pull request.
  - package-ecosystem: gomod
    directories: [/, /cmd/serialspan-kube, /deploy/release]
    schedule: {interval: weekly}
    commit-message: {prefix: deps}
    groups:
      # The mesh relies on details of these three (docs/design.md), so each gets its own pull request.
      memberlist: {patterns: [github.com/hashicorp/memberlist]}
      quic-go: {patterns: [github.com/quic-go/quic-go]}
      wireguard-go: {patterns: [golang.zx2c4.com/wireguard]}
      # A new Kubernetes may need a newer Go, which must not hold back the other modules.
      kubernetes: {patterns: ["k8s.io/*"]}
      product:
        patterns: ["*"]
        exclude-patterns: [github.com/hashicorp/memberlist, github.com/quic-go/quic-go, golang.zx2c4.com/wireguard, "k8s.io/*"]

  # The linters, and the tests' Kubernetes and Talos. Replace directives have to be updated by hand.
  - package-ecosystem: gomod
    directories: [/tests/internal/kube/programs, /tests/internal/linters, /tests/internal/talos]
    schedule: {interval: monthly}
    commit-message: {prefix: tests}
    groups:
      test-tools: {patterns: ["*"]}

  - package-ecosystem: npm
    directories: [/tests/clients, /tests/clients/zigbee, /tests/clients/zwave-server]
    schedule: {interval: monthly}
    commit-message: {prefix: tests}
    groups:
      test-clients: {patterns: ["*"]}

  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    commit-message: {prefix: ci}
    groups:
      actions: {patterns: ["*"]}
