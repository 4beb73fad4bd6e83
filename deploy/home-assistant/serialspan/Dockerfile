# The Supervisor gives devices and options to root.
FROM ghcr.io/serialspan/serialspan:0.13.0
USER 0
LABEL io.hass.type="app" io.hass.arch="aarch64|amd64" io.hass.version="0.13.0"
