package view

import (
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
)

// ClusterFault returns an error that explains why this host is cut off from its cluster or from other sites.
// It returns nil if the host is not cut off.
func ClusterFault(s client.StatusAnswer) error {
	isolating := []problem.Code{
		problem.IdentityIsCopy, problem.IdentityRemoved, problem.SecretOutdated, problem.SecretRefused,
		problem.JoinNoAnswer, problem.JoinFailed, problem.JoinWebSocket, problem.NodeIsolated,
	}
	for _, p := range s.ProblemDetails {
		if s.Members <= 1 && slices.Contains(isolating, p.Code) {
			return fmt.Errorf("possible cause: %s; %s", p.Summary, p.Next)
		}
	}
	for _, n := range s.Nodes {
		if n.Hub && n.State != client.NodeAlive && !s.Starting {
			return fmt.Errorf("possible cause: hub %s is not responding, so other sites may be unreachable; check the hub first", n.Name)
		}
	}
	return nil
}
