// Package restart sends numbered lines through a device while agents restart, and counts what is lost or repeated.
package restart
