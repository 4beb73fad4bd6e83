package control

import (
	"net/http"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
)

// privilegedOnly serves a request only if the caller is root, an elevated administrator or the agent's
// user. what describes what the request changes, for the error message.
func privilegedOnly(what string, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if caller := CallerOf(r.Context()); !caller.IsPrivileged() {
			refuse(w, client.Errorf(client.Refused, "run it as "+system.Admin+", or as the agent's user", "user %d may not change %s", caller.User, what))
			return
		}
		serve(w, r)
	}
}

func (s *server) invite(w http.ResponseWriter, _ *http.Request) {
	made, err := s.config.Agent.Invite()
	made.Notes = nonNil(made.Notes)
	respond(w, client.InvitationAnswer{API: client.Version, Invitation: made}, err)
}

func (s *server) rotate(w http.ResponseWriter, r *http.Request, request client.RotateRequest) {
	number, err := s.config.Agent.RotateSecret(r.Context(), request)
	respond(w, client.RotateAnswer{API: client.Version, Number: number}, err)
}

func (s *server) remove(w http.ResponseWriter, r *http.Request) {
	node := r.URL.Query().Get("node")
	if node == "" {
		refuse(w, client.Errorf(client.Invalid, "write ?node=NAME", "remove host: no host given"))
		return
	}
	remove := s.config.Agent.RemoveNode
	switch keep := r.URL.Query().Get("keep_secret"); keep {
	case "true", "1":
		remove = s.config.Agent.RemoveNodeKeepingSecret
	case "false", "0", "":
	default:
		refuse(w, client.Errorf(client.Invalid, "use true or false", "remove host: %q is not a valid value of keep_secret", keep))
		return
	}
	removal, err := remove(r.Context(), node)
	removal.Notes = nonNil(removal.Notes)
	respond(w, client.RemovalAnswer{API: client.Version, Removal: removal}, err)
}

func (s *server) previewRemoval(w http.ResponseWriter, r *http.Request, request client.RemovalPreviewRequest) {
	if request.Node == "" {
		refuse(w, client.Errorf(client.Invalid, "set node to a name, alias or NodeID", "remove host: no host given"))
		return
	}
	preview, err := s.config.Agent.PreviewRemoval(r.Context(), request.Node, request.KeepSecret)
	preview.Notes = nonNil(preview.Notes)
	respond(w, client.RemovalPreviewAnswer{API: client.Version, RemovalPreview: preview}, err)
}

func (s *server) restart(w http.ResponseWriter, _ *http.Request) {
	var err error = client.Errorf(client.Unsupported, "", "restart the agent: it cannot restart itself")
	if agent, ok := s.config.Agent.(Restarter); ok {
		err = agent.Restart()
	}
	respond(w, client.SignalAnswer{API: client.Version}, err)
}

func (s *server) acceptBoard(w http.ResponseWriter, r *http.Request) {
	var stoodIn identity.NodeID
	changed, err := s.config.Agent.AcceptBoard()
	if err == nil && !changed {
		stoodIn, err = s.config.Agent.TakeIdentityBack(r.Context())
	}
	respond(w, client.BoardAnswer{API: client.Version, Changed: changed || !stoodIn.IsZero(), StoodIn: stoodIn}, err)
}

func (s *server) separate(w http.ResponseWriter, r *http.Request, request client.SeparateRequest) {
	done, err := s.config.Agent.Separate(request)
	done.API = client.Version
	done.Notes = nonNil(done.Notes)
	respond(w, done, err)
}
