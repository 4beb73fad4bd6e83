# Zigbee2MQTT with a stick that is plugged in elsewhere. docs/containers.md explains each part.
# This file needs Docker. For Podman, see docs/containers.md#podman.
# Beside this file, .env has four lines:
#   SERIALSPAN_SECRET=ssp1…
#   SERIALSPAN_CLUSTER_JOIN=garage.lan
#   SERIALSPAN_NODE_NAME=nas
#   ZIGBEE_DEVICE=garage-zigbee
# "sudo serialspan secret show" prints the secret on a host of your cluster.
services:
  serialspan:
    image: ghcr.io/serialspan/serialspan:0.13.0
    restart: unless-stopped
    logging: &limited-log # Docker does not limit a log by default
      driver: json-file
      options: {max-size: 5m, max-file: "3"}
    network_mode: host # UDP port 51821
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      SERIALSPAN_SECRET: ${SERIALSPAN_SECRET}
      SERIALSPAN_CLUSTER_JOIN: ${SERIALSPAN_CLUSTER_JOIN}
      SERIALSPAN_NODE_NAME: ${SERIALSPAN_NODE_NAME}
      # Only containers with the volume "terminals" see the terminal, so all may open it.
      SERIALSPAN_ATTACHMENTS: '[{device: "${ZIGBEE_DEVICE:-garage-zigbee}", pty: {link: /dev/serialspan/zigbee, mode: "0666"}}]'
      SERIALSPAN_KEEPER: /run/serialspan/keeper.sock
    depends_on: [terminals]
    volumes:
      - state:/var/lib/serialspan
      - run:/run/serialspan
      - links:/dev/serialspan
      - terminals:/dev/pts

  # Keeps the terminals open while the container above is restarted or upgraded. Leave
  # its version as it is when you upgrade the other.
  terminals:
    image: ghcr.io/serialspan/serialspan:0.13.0
    command: [keep]
    restart: unless-stopped
    logging: *limited-log
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      SERIALSPAN_KEEPER: /run/serialspan/keeper.sock
    volumes:
      - run:/run/serialspan
      - links:/dev/serialspan
      - terminals:/dev/pts

  zigbee2mqtt:
    image: koenkk/zigbee2mqtt
    restart: unless-stopped # and no depends_on: Compose would replace it with the agent
    logging: *limited-log
    environment:
      ZIGBEE2MQTT_CONFIG_SERIAL_PORT: /dev/serialspan/zigbee
      ZIGBEE2MQTT_CONFIG_SERIAL_ADAPTER: ember # zstack, deconz or another: that of your stick
      # Zigbee2MQTT can't see the stick's USB IDs here. It sets 115200 baud without flow control, unless you say otherwise:
      # ZIGBEE2MQTT_CONFIG_SERIAL_RTSCTS: "true" # SkyConnect, Connect ZBT-1 and ZBT-2, SLZB-07
      # ZIGBEE2MQTT_CONFIG_SERIAL_BAUDRATE: "460800" # Connect ZBT-2
    volumes:
      - zigbee2mqtt:/app/data
      - links:/dev/serialspan:ro
      - terminals:/dev/pts

volumes:
  state:
  run:
  links:
  zigbee2mqtt:
  # A place for terminals that the containers share, and nothing else of this host.
  terminals:
    driver_opts: {type: devpts, device: devpts, o: "newinstance,ptmxmode=0666"}
