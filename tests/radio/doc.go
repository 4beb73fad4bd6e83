// Package radio tests Z-Wave and Zigbee sticks and ESPHome with their real client libraries, mostly during outages.
package radio
