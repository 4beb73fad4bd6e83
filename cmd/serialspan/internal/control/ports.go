package control

import (
	"net/http"

	"github.com/serialspan/serialspan/bridge/client"
)

func (s *server) gateways(w http.ResponseWriter, r *http.Request) {
	all, err := s.config.Agent.Gateways(r.Context())
	respond(w, client.GatewaysAnswer{API: client.Version, Gateways: filled(all)}, err)
}

func (s *server) publish(w http.ResponseWriter, r *http.Request, request client.PublishRequest) {
	answerPort(w, request.Check(), func() (client.SerialPort, error) { return s.config.Agent.Publish(r.Context(), request) })
}

func (s *server) unpublish(w http.ResponseWriter, r *http.Request) {
	port := r.URL.Query().Get("port")
	err := client.PublishRequest{Port: port}.Check()
	answerPort(w, err, func() (client.SerialPort, error) { return s.config.Agent.Unpublish(r.Context(), port) })
}

// answerPort answers with the port that do returns. If the request is wrong, it answers with
// that error and doesn't call do.
func answerPort(w http.ResponseWriter, wrong error, do func() (client.SerialPort, error)) {
	var port client.SerialPort
	if wrong == nil {
		port, wrong = do()
	}
	respond(w, client.PortAnswer{API: client.Version, SerialPort: port}, wrong)
}
