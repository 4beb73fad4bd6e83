name: Bug report
description: Something does not work as the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Issues are public. Never include a cluster secret, a token or the state directory, and remove any addresses that you want to keep private.
        To report a vulnerability, follow the [security policy](https://github.com/serialspan/serialspan/blob/main/.github/SECURITY.md) instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Describe what you did, what you expected, and what happened instead.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `serialspan version` on each host that is involved. The web UI also shows each host's version.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Setup
      description: Name the device, the program, the hosts' systems, and the network between them.
      placeholder: Zooz 800 on a Raspberry Pi 4, Z-Wave JS UI in Docker on Debian 12, both on one LAN
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: Status
      description: The output of `sudo serialspan status -v` and `sudo serialspan doctor`, from both the program's host and the device's host.
      render: text
  - type: textarea
    id: files
    attributes:
      label: Logs
      description: Attach your program's log, and the archive that `sudo serialspan bugreport` creates. Look through both first.
