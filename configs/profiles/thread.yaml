# Thread radios (OpenThread RCP). If the host gets no answer within 2 s, it assumes
# that the radio is dead.
profiles:
  - name: thread
    title: Any other Thread radio, on USB or not
    kind: thread
    always_answers: true
    line: 115200n81
    max_stale: 2s
    busy: kick
    sources:
      - https://github.com/openthread/openthread/blob/main/src/lib/spinel/radio_spinel.hpp
  - name: nordic-openthread
    title: Nordic nRF52840 dongle with OpenThread
    match:
      - {vid: "1915", pid: "cafe", product: "openthread device"}
    kind: thread
    always_answers: true
    line: 115200n81
    max_stale: 2s
    busy: kick
    sources:
      - https://github.com/openthread/ot-nrf528xx/issues/172
      - https://github.com/openthread/openthread/blob/main/src/lib/spinel/radio_spinel.hpp
    notes: The chip has native USB, so the baud rate has no effect.
