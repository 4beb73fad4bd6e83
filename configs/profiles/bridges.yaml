# USB serial chips. Their IDs don't say which device is behind the chip. So they are
# generic, of kind serial, and "publish: known" doesn't publish them. Some sticks have
# the strings of the chip's maker too, and need a rule: Z-Wave 700 and 800 sticks of
# Aeotec, Silicon Labs and Zooz with a CP2102N, and the ConBee I (FT230X).
profiles:
  - name: ftdi
    title: FTDI chip (FT232R, FT230X, FT2232H and others)
    match: [{vid: "0403"}, {driver: ftdi_sio}]
    kind: serial
    generic: true
    recipes: {bootloader: esp-bootloader, run: esp-run}
    sources:
      - https://github.com/torvalds/linux/blob/master/drivers/usb/serial/ftdi_sio.c
      - https://github.com/raspberrypi/firmware/issues/173
      - https://github.com/espressif/esptool/blob/master/esptool/reset.py
    notes: The chip delays short replies by 16 ms. The agent turns that off at each open (low latency). The recipes are for ESP boards only.
  - name: cp210x
    title: Silicon Labs CP210x chip
    match:
      - {vid: "10c4", pid: "ea60"}
      - {vid: "10c4", pid: "ea70"}
      - {vid: "10c4", pid: "ea71"}
      - {driver: cp210x}
    kind: serial
    generic: true
    recipes: {bootloader: esp-bootloader, run: esp-run}
    sources:
      - https://github.com/torvalds/linux/blob/master/drivers/usb/serial/cp210x.c
      - https://github.com/home-assistant/core/pull/54986
      - https://github.com/espressif/esptool/blob/master/esptool/reset.py
    notes: Z-Wave 700 sticks, Zigbee sticks and ESP boards all have 10c4:ea60. The recipes are for ESP boards only.
  - name: ch34x
    title: WCH CH340, CH341, CH9102 chip
    match:
      - {vid: "1a86", pid: "55d4"}
      - {vid: "1a86", pid: "7523"}
      - {driver: ch341}
      - {driver: ch341-uart}
    kind: serial
    generic: true
    recipes: {bootloader: esp-bootloader, run: esp-run}
    sources:
      - https://github.com/torvalds/linux/blob/master/drivers/usb/serial/ch341.c
      - https://github.com/WCHSoftGroup/ch343ser_linux/issues/68
      - https://github.com/espressif/esptool/blob/master/esptool/reset.py
    notes: Most CH340 chips have no serial number, so only the USB port tells two of them apart. CH9102 uses the driver cdc_acm. The recipes are for ESP boards only.
  - name: pl2303
    title: Prolific PL2303 chip
    match: [{vid: "067b"}, {driver: pl2303}]
    kind: serial
    generic: true
    sources:
      - https://github.com/torvalds/linux/blob/master/drivers/usb/serial/pl2303.c
  - name: cdc-acm
    title: Device with native USB serial (CDC-ACM)
    match: [{driver: cdc_acm}]
    kind: serial
    generic: true
    sources:
      - https://github.com/torvalds/linux/blob/master/drivers/usb/class/cdc-acm.c
    notes: Each device decides what baud rate, DTR and RTS do. Many respond only while DTR is on.
