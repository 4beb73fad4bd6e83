// Package zwavetest runs the Z-Wave JS driver against a simulated stick.
package zwavetest
