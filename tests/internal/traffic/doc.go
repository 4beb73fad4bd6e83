// Package traffic sends short messages between a program and a device, and checks that they arrive.
package traffic
