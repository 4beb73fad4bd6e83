package attachments

import (
	"fmt"
	"net"
	"strconv"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/system"
)

// firstFreePort is the first port that needs no root rights (ip(7)).
const firstFreePort = 1024

// mayListen refuses an attachment made by command if its user could not listen on that port
// without the agent.
func (w *wanted) mayListen() error {
	_, text, err := net.SplitHostPort(w.spec.Where())
	port, _ := strconv.Atoi(text)
	if err != nil || port == 0 || port >= firstFreePort || w.origin == client.OriginFile || w.who.Governs() {
		return nil
	}
	return client.Errorf(client.Refused, fmt.Sprintf("write a port from %d on, or run it as %s", firstFreePort, system.Admin),
		"attach %q at %s: user %d may not have a port below %d", w.spec.Device, w.spec.Where(), w.who.User, firstFreePort)
}

// mayPlug refuses a virtual USB stick by command to a user who does not govern the agent. The whole
// machine sees such a stick, and its controller has few ports.
func (w *wanted) mayPlug() error {
	if w.spec.Kind() != client.KindUSB || !attach.HasPTYs || w.origin == client.OriginFile || w.who.Governs() {
		return nil
	}
	return client.Errorf(client.Refused, `run it as root, or use "serialspan run", which needs no rights`,
		"attach %q as a virtual USB stick: only root and the agent's user may make one, and you are user %d", w.spec.Device, w.who.User)
}

// mayChange refuses a caller who neither made the attachment nor governs the agent. The owner of
// the configuration file has made the attachments in it.
func (w *wanted) mayChange(verb string, who control.Caller) error {
	if who.Governs() || who.User >= 0 && who.User == w.who.User {
		return nil
	}
	next := "run it as " + system.Admin
	if w.who.User > 0 {
		next += fmt.Sprintf(", or as user %d", w.who.User)
	}
	return client.Errorf(client.Refused, next, "%s %q at %s: it is %s, which user %d may not change", verb, w.spec.Device, w.spec.Where(), w.source(), who.User)
}
