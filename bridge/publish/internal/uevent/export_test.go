package uevent

// Listen is like Watch, but reads from a socket that the test supplies.
var Listen = listen
