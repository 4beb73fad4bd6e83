package control

import (
	"net/http"

	"github.com/serialspan/serialspan/bridge/client"
)

func (s *server) acceptBoard(w http.ResponseWriter, _ *http.Request) {
	changed, err := s.config.Agent.AcceptBoard()
	if err != nil {
		refuse(w, err)
		return
	}
	answer(w, client.BoardAnswer{API: client.Version, Changed: changed})
}

func (s *server) separate(w http.ResponseWriter, r *http.Request) {
	var request client.SeparateRequest
	if err := read(r, &request); err != nil {
		refuse(w, client.Errorf(client.Invalid, "", "read separate request: %v", err))
		return
	}
	done, err := s.config.Agent.Separate(request)
	if err != nil {
		refuse(w, err)
		return
	}
	done.API, done.Notes = client.Version, filled(done.Notes)
	answer(w, done)
}
