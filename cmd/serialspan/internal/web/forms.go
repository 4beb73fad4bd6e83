package web

import (
	"os"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry/naming"
)

// forms is what the page's forms need to write a command for this host.
type forms struct {
	Equipment []view.Equipment `json:"equipment"`
	Program   string           `json:"program"` // the start of a command line that reaches this agent
	LinkDir   string           `json:"link_dir,omitempty"`
	IsDemo    bool             `json:"demo,omitempty"`
	HasSetup  bool             `json:"setup,omitempty"`    // the page has the buttons that add hosts and attach devices
	LogsCodes bool             `json:"log_code,omitempty"` // the page can ask for a sign-in code in the log
}

func newForms(config *Config) forms {
	program := "serialspan"
	if os.Geteuid() == 0 {
		program = "sudo " + program
	}
	if config.ControlSocket != "" && config.ControlSocket != client.DefaultSocket() {
		program += " --socket " + naming.ShellWord(config.ControlSocket)
	}
	return forms{
		Equipment: view.EquipmentChoices(), Program: program, LinkDir: config.LinkDir,
		IsDemo: config.IsDemo, HasSetup: config.hasSetup(), LogsCodes: config.LogCode != nil,
	}
}
