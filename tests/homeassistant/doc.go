// Package homeassistant tests SerialSpan with a real Home Assistant Core, set up as the manual says.
//
// A house has two hosts: shed has the simulated devices, and server runs Home Assistant. A path is one way from an
// integration to a device. The bad week disturbs a house, and after each event waits for all of its paths.
//
// To add an integration, list it in testdata/lock.py and run that script. Then write a function that plugs in its
// device and returns a path, and call it for both houses in houses_test.go.
//
// The files tool_*_test.go run other Python tools that the manual names, without Home Assistant.
package homeassistant
