# ESPHome's firmware as a Linux program. manual.yaml is the example of docs/gateways.md, with /run/uart1 for its pins.
packages: {manual: !include manual.yaml}
esphome: {name: garage-esp}
host: {mac_address: "06:35:69:ab:f6:79"}
logger: {level: DEBUG}
api: {reboot_timeout: 0s}
uart:
  - {id: console, port: /run/uart2, baud_rate: 115200}
  - {id: zigbee, port: /run/uart3, baud_rate: 115200}
  - {id: zwave, port: /run/uart4, baud_rate: 115200}
serial_proxy:
  - {uart_id: console, name: RS-232 Port 1, port_type: RS232, rts_pin: 4, dtr_pin: 5}
  - {uart_id: zigbee, name: Zigbee, port_type: TTL}
zwave_proxy: {uart_id: zwave}
