package service

import "github.com/serialspan/serialspan/bridge/client"

// upgradeCommand returns the command that makes the service run this program.
func upgradeCommand(client.Service) string { return "serialspan service install" }
