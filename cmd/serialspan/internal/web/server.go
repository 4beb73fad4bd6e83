package web

import (
	"cmp"
	"context"
	"embed"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Agent provides the data for the web UI and the metrics. Its methods must be safe for concurrent use.
type Agent interface {
	Status() client.Status
	Nodes() []client.Node
	Devices() []client.Device
	Attachments() []client.Attachment
	Ports() []client.SerialPort
	ESPHome() client.ESPHomeAnswer
	Resolve(name string) (client.Resolution, error)
	// DeviceOf is like Resolve, but also finds a device that is unplugged or offline.
	DeviceOf(query string) (registry.Status, error)
	// CheckDevice returns the error behind a failure of Resolve, which may be a problem.Adviser.
	CheckDevice(query string) error
	DeviceReports
	// Timeline is like Report, but returns all events. It always asks the owner, even over a metered link.
	Timeline(ctx context.Context, device string) (client.DeviceReport, error)
	// FollowNodes pings the other members, which takes less than two seconds. It sends nothing over a
	// metered link.
	FollowNodes(ctx context.Context)
	// Events returns the events whose number is greater than after. With 0 it returns all events.
	Events(after uint64) []client.Event
	// Watch returns a channel that signals when the result of a method above may have changed, and a
	// function that ends the watch.
	Watch() (changes <-chan struct{}, stop func())
	// Ready returns nil if the agent can be used, and otherwise the reason why it cannot.
	Ready() error
	IsStarting() bool
	// FormerIdentity returns the identity that this host can take back after a restore; zero if there is none.
	FormerIdentity() identity.NodeID
	// IsHeardByPeers asks the other members whether they can reach a host.
	IsHeardByPeers(ctx context.Context, node identity.NodeID) bool
	// RecordRepair adds an event about a host, or about one of its devices.
	RecordRepair(node, device, text string)
}

// DeviceReports is the part of an Agent that reports on devices.
type DeviceReports interface {
	// Traffic returns the byte counts of this host's devices, by name.
	Traffic() map[string]client.Traffic
	// Report returns the owner's report on a device, NAME or NAME@NODE.
	Report(ctx context.Context, device string) (client.DeviceReport, error)
	// FollowReport is the variant of Report for a page that stays open. For a metered owner, it may return
	// an old report.
	FollowReport(ctx context.Context, device string) (client.DeviceReport, error)
	// Reports asks all owners about their devices. The result omits metered owners and those that do not respond.
	Reports(ctx context.Context) map[identity.NodeID][]client.DeviceReport
}

// Config says what to serve to whom. Agent and Listen are required.
type Config struct {
	Agent Agent
	// Listen is the local address, IP:PORT.
	Listen string
	// Token is the token that a request needs. Without one, listen on a loopback address only, or
	// set Proxies.
	Token string
	// AdminToken unlocks repairs and the serial monitor, which call the control API at the path
	// ControlSocket. Without ControlSocket, the web UI is read-only.
	AdminToken, ControlSocket string
	// SignIns issues the codes of sign-in links while the server holds its port. Default: no code is accepted.
	SignIns *SignIns
	// LogCode writes a code to a log that only administrators can read. Default: the page cannot ask for a code.
	LogCode func(code string)
	// Setup enables the buttons that add hosts and attach devices. Default: there are none.
	Setup *Setup
	// Proxies are addresses whose requests need no token. Default: none.
	Proxies []netip.Addr
	// Hosts lists the names of this host that a request's Host header may contain. IP addresses and
	// localhost are always accepted.
	Hosts []string
	// IsApp says that the agent is the Home Assistant app.
	IsApp bool
	// IsDemo says that "serialspan demo" runs the agent, so that "serialspan ui" cannot sign anyone in.
	IsDemo bool
	// LinkDir is the directory in which "serialspan attach NAME" creates its link. Default: the page names no path.
	LinkDir string
	// OnListening, if set, is called with the listen address once the server accepts requests.
	OnListening func(net.Addr)
	// Logger receives the HTTP server's errors at debug level. If it is nil, nothing is logged.
	Logger *slog.Logger
}

const (
	headerTimeout   = 10 * time.Second // time for the client to send its request
	responseTimeout = 30 * time.Second // time for the client to read the response
	idleTimeout     = 2 * time.Minute
	shutdownTimeout = time.Second // time for requests in progress when the server stops
)

// Run serves HTTP until ctx ends, and then returns nil.
func Run(ctx context.Context, config Config) error {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	listener, err := net.Listen("tcp", config.Listen)
	if err != nil {
		return problem.Advise(fmt.Errorf("serve HTTP: %w", err), "set http.listen to a free port on one of this host's addresses")
	}

	live, admin := newLive(config.Agent), newAdmin(&config)
	listener = admin.signIns.enableFor(listener)
	live.hasSignIn = admin.hasAdminToken()
	live.isApp = config.IsApp
	live.forms = newForms(&config)
	if config.hasSetup() {
		live.invited = config.Setup.Invited
	}
	monitors := &monitors{admin: admin, agent: config.Agent, slots: make(chan struct{}, maxMonitors)}
	defer monitors.wait()

	server := &http.Server{
		Handler:           config.guard(config.pages(live, admin, monitors)),
		ReadHeaderTimeout: headerTimeout, ReadTimeout: headerTimeout, WriteTimeout: responseTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: 16 << 10,
		BaseContext:    func(net.Listener) context.Context { return ctx },
		ErrorLog:       slog.NewLogLogger(config.Logger.Handler(), slog.LevelDebug),
	}

	var refreshing sync.WaitGroup
	defer refreshing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	refreshing.Go(func() { live.run(ctx) })

	if config.OnListening != nil {
		config.OnListening(listener.Addr())
	}
	if err := control.Serve(ctx, server, &limitListener{Listener: listener}, shutdownTimeout); err != nil {
		return fmt.Errorf("serve HTTP at %s: %w", config.Listen, err)
	}
	return nil
}

//go:embed page
var page embed.FS

// files maps the files of the web UI to their MIME types. http.FileServerFS would look up the types on the
// host, where they may be missing.
var files = map[string]string{
	"admin.js": "text/javascript", "repairs.js": "text/javascript", "host_report.js": "text/javascript",
	"index.html": "text/html", "page.js": "text/javascript", "style.css": "text/css", "icon.svg": "image/svg+xml",
	"monitor.js": "text/javascript", "monitor.css": "text/css", "monitor_parts.js": "text/javascript",
	"terminal.js": "text/javascript", "terminal_keyboard.js": "text/javascript", "terminal.css": "text/css",
	"form_parts.js": "text/javascript", "publish_form.js": "text/javascript", "attach_form.js": "text/javascript", "forms.css": "text/css",
	"overview_help.js": "text/javascript", "outage.js": "text/javascript", "new_tab.js": "text/javascript",
	"add_host.js": "text/javascript", "attached.js": "text/javascript", "focus.js": "text/javascript", "leave.js": "text/javascript",
}

func (c *Config) pages(live *live, admin *admin, monitors *monitors) *http.ServeMux {
	mux := http.NewServeMux()
	for name, kind := range files {
		mux.HandleFunc("GET /"+strings.Replace(name, "index.html", "{$}", 1), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", kind+"; charset=utf-8")
			text, err := page.ReadFile("page/" + name)
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			w.Write(text)
		})
	}

	addRepairs(mux, c.Agent, admin)
	addSetupButtons(mux, c, admin)
	if c.LogCode != nil {
		mux.Handle("POST /admin/log-code", &codeLogger{signIns: admin.signIns, write: c.LogCode})
	}
	mux.HandleFunc("POST /admin/sign-in", admin.signIn)
	mux.HandleFunc("POST /admin/sign-out", admin.only(admin.signOut))
	mux.HandleFunc("POST /admin/host-report", admin.only(admin.hostReport))
	mux.HandleFunc("GET /live", live.serve)
	mux.HandleFunc("GET /monitor", monitors.serve)
	mux.HandleFunc("GET /metrics", metrics(c.Agent))
	return mux
}

// probe serves /livez and /readyz. It calls methods of the agent first, so that it does not respond if the
// agent hangs.
func (c *Config) probe(w http.ResponseWriter, r *http.Request) {
	c.Agent.Nodes()
	c.Agent.Traffic()
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err := c.Agent.Ready(); err != nil && r.URL.Path == "/readyz" {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintln(w, err)
		return
	}
	fmt.Fprintln(w, "ok")
}
