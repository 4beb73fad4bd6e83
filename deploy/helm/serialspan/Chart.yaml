apiVersion: v2
name: serialspan
description: Serial devices of other hosts for pods, by name
type: application
version: 0.13.0
appVersion: 0.13.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/serialspan/serialspan
sources: [https://github.com/serialspan/serialspan]
