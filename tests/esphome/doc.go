// Package esphome tests the ports of an ESPHome proxy with the real firmware, which package esphometest builds.
//
// The firmware runs on the host "esp", the agent that publishes its ports on "shed", and the programs on "server".
package esphome
