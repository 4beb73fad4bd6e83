// Package surface extracts the public surface of a revision, so that tests can compare it with that of a release.
//
// A revision's public surface is everything that scripts and configurations rely on, with one item per line:
//
//	command serialspan nodes remove
//	flag serialspan ping --count int
//	config .devices.rules[].busy = kick
//	json status .nodes[].rtt_ms number optional
//	route POST /v1/ping answer .rtt_ms number
//	web POST /admin/replug
//	metric serialspan_device_up gauge {device}
//	object serialspan.io/v1alpha1 SerialDevice .spec.evict boolean
package surface
