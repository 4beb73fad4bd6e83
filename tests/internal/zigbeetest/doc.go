// Package zigbeetest runs zigbee-herdsman against simulated sticks, and measures the impact of faults.
package zigbeetest
