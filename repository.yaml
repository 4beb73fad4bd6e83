# Makes this repository one of Home Assistant's app store. The app is in deploy/home-assistant.
name: SerialSpan
url: https://github.com/serialspan/serialspan
maintainer: SerialSpan
