package control

import (
	"net/http"

	"github.com/serialspan/serialspan/bridge/client"
)

func (s *server) gateways(w http.ResponseWriter, r *http.Request) {
	all, err := s.config.Agent.Gateways(r.Context())
	respond(w, client.GatewaysAnswer{API: client.Version, Gateways: nonNil(all)}, err)
}

func (s *server) publish(w http.ResponseWriter, r *http.Request, request client.PublishRequest) {
	if err := request.Check(); err != nil {
		refuse(w, err)
		return
	}
	port, err := s.config.Agent.Publish(r.Context(), request)
	respond(w, client.PortAnswer{API: client.Version, SerialPort: port}, err)
}

func (s *server) declare(w http.ResponseWriter, _ *http.Request, request client.DeclareRequest) {
	respond(w, struct{}{}, s.config.Agent.Declare(request))
}

func (s *server) unpublish(w http.ResponseWriter, r *http.Request) {
	request := client.PublishRequest{Port: r.URL.Query().Get("port")}
	if err := request.Check(); err != nil {
		refuse(w, err)
		return
	}
	port, err := s.config.Agent.Unpublish(r.Context(), request.Port)
	respond(w, client.PortAnswer{API: client.Version, SerialPort: port}, err)
}
