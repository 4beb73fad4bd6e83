# Microcontroller boards with USB IDs of their own, and other devices with a USB cable.
profiles:
  - name: arduino-uno
    title: Arduino Uno, Mega 2560 and others with a separate USB chip
    match:
      - {vid: "2341", pid: "0001"}
      - {vid: "2341", pid: "0010"}
      - {vid: "2341", pid: "0042"}
      - {vid: "2341", pid: "0043"}
      - {vid: "2341", pid: "0242"}
      - {vid: "2341", pid: "0243"}
      - {vid: "2a03", pid: "0010"}
      - {vid: "2a03", pid: "0042"}
      - {vid: "2a03", pid: "0043"}
    kind: board
    line: 9600n81
    pulse: Opening the port resets the board, and its bootloader then listens for about a second. SerialSpan keeps the port open after the first use, but the next open of a PTY resets it again, unless its rule turns hupcl off.
    recipes: {run: arduino-run, bootloader: arduino-run}
    sources:
      - https://github.com/arduino/ArduinoCore-avr/blob/master/boards.txt
      - https://playground.arduino.cc/Main/DisablingAutoResetOnSerialConnection
      - https://github.com/avrdudes/avrdude/blob/main/src/arduino.c
  - name: arduino-32u4
    title: Arduino Leonardo, Micro and others with native USB
    match:
      - {vid: "2341", pid: "8036"}
      - {vid: "2341", pid: "8037"}
      - {vid: "2341", pid: "8237"}
      - {vid: "2a03", pid: "8036"}
      - {vid: "2a03", pid: "8037"}
      - {vid: "2a03", pid: "8040"}
    bootloader:
      - {vid: "2341", pid: "0036"}
      - {vid: "2341", pid: "0037"}
      - {vid: "2341", pid: "0237"}
      - {vid: "2a03", pid: "0036"}
      - {vid: "2a03", pid: "0037"}
      - {vid: "2a03", pid: "0040"}
    kind: board
    line: 9600n81
    recipes: {bootloader: touch-1200}
    sources:
      - https://github.com/arduino/ArduinoCore-avr/blob/master/boards.txt
      - https://github.com/sudar/Arduino-Makefile/pull/340
    notes: The bootloader appears as a separate USB device, which keeps the board's name.
  - name: raspberry-pico
    title: Raspberry Pi Pico (RP2040, RP2350) with USB serial firmware
    match: [{vid: "2e8a"}]
    kind: board
    line: 115200n81
    recipes: {bootloader: touch-1200}
    sources:
      - https://github.com/raspberrypi/pico-sdk/pull/197
      - https://pypi.org/project/jumpstarter-driver-pi-pico/
    notes: The baud rate has no effect, except that 1200 starts the bootloader. The firmware may send nothing while DTR is off.
  - name: esp-usb-jtag
    title: Espressif ESP32-C3, S3 and later with native USB (JTAG/serial)
    match: [{vid: "303a", pid: "1001"}]
    kind: board
    line: 115200n81
    recipes: {bootloader: esp-usb-jtag-bootloader, run: esp-usb-jtag-run}
    sources:
      - https://github.com/espressif/esptool/blob/master/esptool/reset.py
    notes: RTS on with DTR off holds it in reset. After a reset it briefly disconnects from USB.
  - name: printer
    title: 3D printer, CNC machine or plotter that streams long jobs from a host
    kind: printer
    line: 115200n81
    dtr: on
    rts: on
    hold: 10m
    pulse: The first open resets many controllers. Later opens and closes leave DTR and RTS on.
    sources:
      - https://playground.arduino.cc/Main/DisablingAutoResetOnSerialConnection
    notes: Printers have the USB IDs of boards and bridge chips, so this profile must be selected by a rule. No byte is dropped as stale, since a missing line ruins the job.
  - name: rfxtrx
    title: RFXCOM RFXtrx433 and relatives
    match: [{vid: "0403", product: "rfxtrx"}, {vid: "0403", manufacturer: "rfxcom"}]
    kind: rfxtrx
    line: 38400n81
    busy: kick
    sources:
      - https://github.com/openhab/openhab1-addons/issues/2188
      - https://github.com/home-assistant/home-assistant.io/issues/20860
