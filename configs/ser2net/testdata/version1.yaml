%YAML 1.1
---
define: &greeting \r\nport \p, device \d [\B]\r\n\r\n
define: &zigbee /dev/serial/by-id/usb-ITead_Sonoff_Zigbee_3.0_USB_Dongle_Plus-if00-port0

connection: &zwave
    accepter: tcp,3333
    enable: on
    options:
      banner: *greeting
      kickolduser: true
      chardelay: false
      telnet-brk-on-sync: true
    connector: serialdev,
              /dev/ttyACM0,
              115200n81,local

connection: &con01
    accepter: telnet(rfc2217),tcp(nodelay),localhost,2000
    timeout: 600
    connector: serialdev,/dev/ttyS1,9600e71,local,rts=off,dtr=off

connection: &con02
    accepter: tcp,127.0.0.1,2001
    connector: serialdev,/dev/ttyS1,19200N81,local,rts=off,dtr=off

connection: &radio
    accepter: tcp,192.0.2.1,2002
    options:
      max-connections: 4
      mdns: true
      mdns-sysattrs: true
      trace-read: /var/log/radio
      sendon: "\r\n"
    connector: keepopen,serialdev,*(zigbee),115200n81,local,rtscts

connection: &old
    accepter: tcp,2003
    enable: off
    connector: serialdev,/dev/ttyS2,9600n81

connection: &meter
    accepter: tcp,2004
    connector: serialdev,/dev/ttyS3,2400e71,rs485=1:0:rts_on_send

connection: &bmc
    accepter: telnet,tcp,2005
    connector: ipmisol,lan -U admin -P secret -p 9001 host,9600

connection: &sock
    accepter: unix,/run/meter.sock
    connector: serialdev,/dev/ttyS4,300n81,local

connection: &packets
    accepter: udp,2006
    connector: serialdev,/dev/ttyS4,300n81,local

rotator: &any
    accepter: tcp,2010
    connections:
      - con01
      - con02
