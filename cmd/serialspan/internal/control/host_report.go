package control

import (
	"net/http"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/system"
)

func (s *server) hostReport(w http.ResponseWriter, r *http.Request) {
	switch caller, node := CallerOf(r.Context()), r.URL.Query().Get("node"); {
	case !caller.IsPrivileged():
		refuse(w, client.Errorf(client.Refused, "run it as "+system.Admin+", or as the agent's user", "user %d may not ask other hosts", caller.User))
	case node == "":
		refuse(w, client.Errorf(client.Invalid, "use a member's name, alias or NodeID", "ask host: no host given"))
	default:
		report, err := s.config.Agent.HostReport(r.Context(), node)
		report.API = client.Version
		report.Problems = nonNil(report.Problems)
		report.Ports = nonNil(report.Ports)
		respond(w, report, err)
	}
}
