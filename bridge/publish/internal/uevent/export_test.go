package uevent

// Listen is Watch on a socket of the test.
var Listen = listen
