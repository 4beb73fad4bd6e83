name: Hardware report
description: You have tried a real device. Please tell us, even if it works.
body:
  - type: markdown
    attributes:
      value: |
        Our tests use simulated or emulated devices, so every report about a real one helps.
        Issues are public, and serial traffic or a program's log can contain passwords and network keys.
  - type: input
    id: device
    attributes:
      label: Device
      description: Its model and firmware version.
    validations:
      required: true
  - type: input
    id: program
    attributes:
      label: Program
      description: Its name and version.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: SerialSpan version
      description: The output of `serialspan version`.
    validations:
      required: true
  - type: dropdown
    id: method
    attributes:
      label: How does the program reach the device?
      multiple: true
      options: [PTY, Kubernetes pod, ESPHome, TCP or UNIX socket, RFC 2217, Modbus TCP, attach --usb, serialspan run, Console or serial monitor, Go client]
  - type: dropdown
    id: result
    attributes:
      label: Result
      options: [It works, It works with problems, It does not work]
    validations:
      required: true
  - type: textarea
    id: details
    attributes:
      label: What did you try?
      description: Mention how long it ran, your hosts and network, settings such as `assist`, and any outages, replugs or firmware updates.
  - type: textarea
    id: output
    attributes:
      label: Ports and status
      description: The output of `sudo serialspan ports --json` on the device's host, and of `sudo serialspan status -v` on the program's host.
      render: text
