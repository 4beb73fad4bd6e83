# Zigbee coordinators. Nothing that a stick sent is dropped: a report is still true when it is late.
# A command is dropped when its host has stopped waiting for the answer. With EZSP chips (EFR32) that
# is after 9.2 s for ZHA, and later for Zigbee2MQTT. With Z-Stack (TI) Zigbee2MQTT waits 6 s, and
# with deCONZ, ZiGate and ZBOSS 10 s.
profiles:
  - name: zigbee
    title: Any other Zigbee coordinator, on USB or not
    kind: zigbee
    always_answers: true
    line: 115200n81
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/ember/uart/ash.ts
    notes: Some use a TI chip, others a Silicon Labs chip. The Silicon Labs limit for stale commands applies.
  - name: conbee-2
    title: dresden elektronik ConBee II
    match: [{vid: "1cf1", pid: "0030"}]
    kind: zigbee
    always_answers: true
    radio: deconz
    line: 115200n81
    max_stale_to_device: 10s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://github.com/home-assistant/core/blob/dev/homeassistant/generated/usb.py
      - https://github.com/dresden-elektronik/phoscon-rcp/releases
    notes: The chip has native USB, so the baud rate has no effect.
  - name: conbee-3
    title: dresden elektronik ConBee III
    match: [{vid: "0403", pid: "6015", product: "conbee"}]
    kind: zigbee
    always_answers: true
    radio: deconz
    line: 115200n81
    max_stale_to_device: 10s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://github.com/dresden-elektronik/phoscon-rcp/releases
  - name: skyconnect
    title: Home Assistant SkyConnect, Connect ZBT-1
    match:
      - {vid: "10c4", pid: "ea60", product: "skyconnect"}
      - {vid: "10c4", pid: "ea60", product: "home assistant connect zbt-1"}
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 115200n81/rtscts
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/home-assistant/core/blob/dev/homeassistant/generated/usb.py
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://zigbee2mqtt.io/guide/adapters/emberznet.html
    notes: The usual Zigbee firmware has RTS/CTS flow control, which a TCP client can't request. With Thread firmware it runs at 460800. It has no reset wiring.
  - name: zbt-2
    title: Home Assistant Connect ZBT-2
    match:
      - {vid: "303a", pid: "4001", product: "zbt-2"}
      - {vid: "303a", pid: "831a", product: "zbt-2"}
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 460800n81/rtscts
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    recipes: {bootloader: efr32-bootloader}
    sources:
      - https://github.com/NabuCasa/universal-silabs-flasher/blob/dev/universal_silabs_flasher/flasher.py
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://github.com/home-assistant/core/blob/dev/homeassistant/generated/usb.py
    notes: DTR and RTS reset only one production batch. The others enter the bootloader after the baud rates 150, 300, 1200 and then the bytes "BZ".
  - name: sonoff-dongle-p
    title: Sonoff Zigbee 3.0 USB Dongle Plus (ZBDongle-P)
    match: [{vid: "10c4", pid: "ea60", product: "sonoff zigbee 3.0 usb dongle plus"}]
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    recipes: {bootloader: sonoff-p-bootloader, run: sonoff-p-run}
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://github.com/JelmerT/cc2538-bsl/pull/118
    notes: It runs while DTR and RTS are both on or both off. RTS on with DTR off holds it in reset. So SerialSpan leaves both as Linux sets them.
  - name: sonoff-dongle-e
    title: Sonoff Zigbee 3.0 USB Dongle Plus V2 (ZBDongle-E)
    match:
      - {vid: "1a86", pid: "55d4", product: "sonoff zigbee 3.0 usb dongle plus"}
      - {vid: "10c4", pid: "ea60", product: "sonoff zigbee 3.0 usb dongle plus v2"}
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 115200n81
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    recipes: {bootloader: efr32-bootloader, run: efr32-run}
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://github.com/NabuCasa/universal-silabs-flasher/blob/dev/universal_silabs_flasher/const.py
    notes: DTR and RTS work as on the ZBDongle-P, so SerialSpan leaves both as Linux sets them.
  - name: sonoff-dongle-m
    title: Sonoff Dongle Max (MG24)
    match: [{vid: "10c4", pid: "ea60", product: "sonoff dongle max"}]
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 115200n81
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
  - name: sonoff-dongle-mg
    title: Sonoff Dongle Plus MG24, Dongle Lite MG21
    match:
      - {vid: "10c4", pid: "ea60", product: "sonoff dongle plus mg24"}
      - {vid: "10c4", pid: "ea60", product: "sonoff dongle lite mg21"}
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 115200n81
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
  - name: sonoff-cc2674
    title: Sonoff Dongle Plus CC2674P10, Dongle Max CC2674P10
    match:
      - {vid: "10c4", pid: "ea60", product: "sonoff dongle plus cc2674p10"}
      - {vid: "303a", pid: "4001", product: "sonoff dongle max cc2674p10"}
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
  - name: slzb-06m
    title: SMLIGHT SLZB-06M and its variants, on USB
    match: [{vid: "10c4", pid: "ea60", product: "slzb-06m"}]
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 115200n81
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
  - name: slzb-07
    title: SMLIGHT SLZB-07, SLZB-07mg24
    match: [{vid: "10c4", pid: "ea60", product: "slzb-07"}]
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 115200n81/rtscts
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://zigbee2mqtt.io/guide/adapters/emberznet.html
      - https://github.com/NabuCasa/universal-silabs-flasher/blob/dev/universal_silabs_flasher/const.py
    notes: It is reset by the CP2102N's GPIO pins, not by DTR and RTS.
  - name: smlight-cc2652
    title: SMLIGHT SLZB-07p7, SLZB-06p7, SLZB-06p10
    match:
      - {vid: "10c4", pid: "ea60", product: "slzb-07p7"}
      - {vid: "10c4", pid: "ea60", product: "slzb-06p7"}
      - {vid: "10c4", pid: "ea60", product: "slzb-06p10"}
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
  - name: slaesh-cc2652rb
    title: slae.sh CC2652RB stick
    match: [{vid: "10c4", pid: "ea60", product: "cc2652"}]
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    dtr: off
    rts: off
    pulse: While DTR and RTS are on, it stays in reset or goes to its bootloader. It runs when both are off.
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    recipes: {bootloader: cc2538-bootloader, run: cc2652-run}
    sources:
      - https://github.com/Koenkk/zigbee2mqtt/issues/4473
      - https://github.com/Koenkk/zigbee2mqtt/issues/6437
      - https://github.com/Koenkk/zigbee-herdsman/pull/193
      - https://github.com/Koenkk/zigbee-herdsman/pull/196
  - name: electrolama-zzh
    title: Electrolama zig-a-zig-ah (zzh, zzh-p)
    match: [{vid: "0403", pid: "6015", manufacturer: "electrolama"}]
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    dtr: off
    rts: off
    pulse: The zzh-p stays in reset while RTS is on. It runs when DTR and RTS are both off.
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    recipes: {bootloader: cc2538-bootloader, run: cc2652-run}
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://github.com/Koenkk/zigbee-herdsman/pull/193
      - https://github.com/Koenkk/zigbee-herdsman/pull/196
  - name: tubeszb
    title: TubesZB coordinator on USB
    match:
      - {vid: "10c4", pid: "ea60", product: "tubeszb"}
      - {vid: "1a86", pid: "7523", product: "tubeszb"}
    kind: zigbee
    always_answers: true
    line: 115200n81
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/home-assistant/core/blob/dev/homeassistant/generated/usb.py
    notes: Some use a TI chip, others a Silicon Labs chip. The Silicon Labs limit for stale commands applies.
  - name: zigstar
    title: ZigStar coordinator
    match: [{vid: "1a86", pid: "7523", product: "zigstar"}]
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/home-assistant/core/blob/dev/homeassistant/generated/usb.py
  - name: ti-cc2531
    title: Texas Instruments CC2531 stick
    match: [{vid: "0451", pid: "16a8"}]
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
    notes: After power-up it stays in its bootloader until the host sends the byte 0xEF. Zigbee software does this automatically.
  - name: ti-cc2538
    title: Texas Instruments CC2538 stick
    match: [{vid: "0451", pid: "16c8"}]
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
  - name: ti-launchpad
    title: Texas Instruments LaunchPad (CC1352P, CC26X2R), the radio's port
    match: [{vid: "0451", pid: "bef3", interface: "00"}]
    kind: zigbee
    always_answers: true
    radio: znp
    line: 115200n81
    max_stale_to_device: 6s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
    notes: It has two ports; the first is the radio and the second is the debugger.
  - name: husbzb1-zigbee
    title: Nortek HUSBZB-1, Zigbee half
    match: [{vid: "10c4", pid: "8a2a", interface: "01"}]
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 57600n81/xonxoff
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/openhab/org.openhab.binding.zwave/issues/1906
      - https://deepwiki.com/walthowd/husbzb-firmware/6-hardware-support
  - name: bitron-bv2010
    title: Bitron Video AV2010/10
    match: [{vid: "10c4", pid: "8b34", product: "bv 2010/10"}]
    kind: zigbee
    always_answers: true
    radio: ezsp
    line: 57600n81/xonxoff
    max_stale_to_device: 9s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/openhab/org.openhab.binding.zigbee
      - https://github.com/home-assistant/core/blob/dev/homeassistant/generated/usb.py
  - name: zigate
    title: ZiGate, ZiGate+
    match:
      - {vid: "067b", pid: "2303", manufacturer: "zigate"}
      - {vid: "10c4", pid: "ea60", manufacturer: "zigate"}
      - {vid: "10c4", pid: "ea60", product: "zigate"}
      - {vid: "0403", pid: "6015", product: "zigate"}
    kind: zigbee
    always_answers: true
    radio: zigate
    line: 115200n81
    max_stale_to_device: 10s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
      - https://github.com/home-assistant/core/blob/dev/homeassistant/generated/usb.py
  - name: nordic-zboss
    title: Nordic Zigbee NCP (ZBOSS)
    match: [{vid: "2fe3", pid: "0100", product: "zigbee ncp"}]
    kind: zigbee
    always_answers: true
    line: 115200n81
    max_stale_to_device: 10s
    hold: 2m
    busy: kick
    sources:
      - https://github.com/Koenkk/zigbee-herdsman/blob/master/src/adapter/adapterDiscovery.ts
    notes: Zephyr gives these IDs to any device, so the product has to match too.
