package configs

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
)

// The maximum lengths of URLs, in bytes. An announced URL must fit into a node record. A URL in
// cluster.join may be longer.
const maxAnnouncedURL, maxJoinURL = 56, 255

// WebSocket is the key websocket of the section "mesh".
type WebSocket struct {
	// Local TCP address, [IP]:PORT, for members whose network blocks UDP. It accepts plain HTTP from a
	// reverse proxy, and TLS with its own certificate. Empty: off.
	Listen string `mapstructure:"listen"`
	// The public URL of this listener, `wss://HOST[:PORT]/PATH`, at most 56 bytes. It is announced to all
	// members, and "serialspan invite" prints it. Empty: members need it in cluster.join.
	URL string `mapstructure:"url"`
}

// checkURL checks the URL of a WebSocket. Its error does not quote the URL, which may have a password.
func checkURL(s string, maxLength int) error {
	u, err := url.Parse(s)
	switch {
	case strings.HasPrefix(s, "https://"), strings.HasPrefix(s, "http://"):
		return problem.Advise(errors.New("a WebSocket URL must start with wss:// or ws://"), "use wss:// instead of https://")
	case len(s) > maxLength:
		return problem.Advise(fmt.Errorf("the URL is %d bytes long, but the limit is %d", len(s), maxLength), "use a shorter host name or path")
	case err != nil, !strings.HasPrefix(s, "wss://") && !strings.HasPrefix(s, "ws://"), u.Hostname() == "",
		strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }), u.Port() != "" && !isTCPPort(u.Port()):
		return problem.Advise(errors.New("not a valid WebSocket URL"), "use wss://HOST[:PORT]/PATH, in ASCII")
	case u.User != nil || strings.Contains(s, "#"):
		return problem.Advise(errors.New("a WebSocket URL cannot contain a user, password or '#'"), "use wss://HOST[:PORT]/PATH")
	}
	return nil
}

func isTCPPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0
}

func (c *Config) checkWebSocket(p *places) {
	w := c.Mesh.WebSocket
	host, port, err := net.SplitHostPort(w.Listen)
	isValid := err == nil && isTCPPort(port) && isEmptyOrIP(host)
	if w.Listen != "" && !isValid {
		p.report("mesh.websocket.listen", "%q is not a valid TCP address", w.Listen).advise("use \":8443\" or \"IP:PORT\"")
	}
	if w.URL == "" {
		return
	}
	if err := checkURL(w.URL, maxAnnouncedURL); err != nil {
		p.reportError("mesh.websocket.url", err)
	} else if w.Listen == "" {
		p.report("mesh.websocket.url", "this host does not listen for WebSockets").
			advise("set mesh.websocket.listen too, or put another member's URL in cluster.join")
	}
}
