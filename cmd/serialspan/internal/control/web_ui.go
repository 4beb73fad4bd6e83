package control

import (
	"net/http"

	"github.com/serialspan/serialspan/bridge/client"
)

func (s *server) webUI(w http.ResponseWriter, _ *http.Request) {
	ui, err := s.config.Agent.WebUI()
	ui.API = client.Version
	respond(w, ui, err)
}

func (s *server) signInCode(w http.ResponseWriter, _ *http.Request) {
	ui, err := s.config.Agent.SignInCode()
	ui.API = client.Version
	respond(w, ui, err)
}
