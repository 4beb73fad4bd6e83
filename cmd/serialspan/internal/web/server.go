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
)

// Agent provides the data. Its methods may be called by several goroutines.
type Agent interface {
	Status() client.Status
	Nodes() []client.Node
	Devices() []client.Device
	Attachments() []client.Attachment
	Ports() []client.SerialPort
	ESPHome() client.ESPHomeAnswer
	Resolve(name string) (client.Resolution, error)
	DeviceReports
	// Timeline is Report with all events. It always asks the owner, even a metered one.
	Timeline(ctx context.Context, device string) (client.DeviceReport, error)
	// FollowNodes pings the other nodes, for less than two seconds. It sends nothing over a metered line.
	FollowNodes(ctx context.Context)
	// Events returns the events after the one with this number; 0: all.
	Events(after uint64) []client.Event
	// Watch returns a channel that signals when a result of the methods above may have changed, and
	// a function that ends it.
	Watch() (changes <-chan struct{}, stop func())
	// Ready returns why the agent cannot be used yet, nil if it can.
	Ready() error
	IsStarting() bool
	// FormerIdentity returns the identity that this host can take back after a restore; zero if there is none.
	FormerIdentity() identity.NodeID
	// IsHeardByPeers asks the other members whether they can reach a node.
	IsHeardByPeers(ctx context.Context, node identity.NodeID) bool
	// RecordRepair adds an event about a node, or about one of its devices.
	RecordRepair(node, device, text string)
}

// DeviceReports is the part of an Agent that reports on devices.
type DeviceReports interface {
	// Traffic returns the byte counts of this node's devices, by name.
	Traffic() map[string]client.Traffic
	// Report returns the owner's report on a device, NAME or NAME@NODE.
	Report(ctx context.Context, device string) (client.DeviceReport, error)
	// FollowReport is Report for a page that stays open. A metered owner's report may be old.
	FollowReport(ctx context.Context, device string) (client.DeviceReport, error)
	// Reports asks all nodes about their devices. Metered nodes and those that do not answer are missing in it.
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
	// ControlSocket. If either is empty, the web UI is read-only.
	AdminToken, ControlSocket string
	// Proxies are addresses whose requests need no token. Default: none.
	Proxies []netip.Addr
	// Hosts are the names of this machine. IP addresses and localhost are always accepted.
	Hosts []string
	// IsApp says that the agent is the Home Assistant app.
	IsApp bool
	// OnListening is called with the address when requests are accepted; default nothing.
	OnListening func(net.Addr)
	// Logger. Default: discard.
	Logger *slog.Logger
}

const (
	headerTimeout   = 10 * time.Second // for the client to send its request
	responseTimeout = 30 * time.Second // for the client to read the answer
	idleTimeout     = 2 * time.Minute
	shutdownTimeout = time.Second // for unfinished answers when the server stops
)

// Run serves until ctx ends, and returns nil then.
func Run(ctx context.Context, config Config) error {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	listener, err := net.Listen("tcp", config.Listen)
	if err != nil {
		return fmt.Errorf("serve HTTP: %w; set http.listen to a free port on one of this host's addresses", err)
	}
	live, admin := newLive(config.Agent), newAdmin(&config)
	live.hasSignIn = admin.isOn()
	live.isApp = config.IsApp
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

// files are the files of the page, with their types. http.FileServerFS would look up the types on
// the machine, where they may be missing.
var files = map[string]string{
	"admin.js": "text/javascript", "repairs.js": "text/javascript", "host_report.js": "text/javascript",
	"index.html": "text/html", "page.js": "text/javascript", "style.css": "text/css", "icon.svg": "image/svg+xml",
	"monitor.js": "text/javascript", "monitor.css": "text/css",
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
	mux.HandleFunc("POST /admin/sign-in", admin.only(signIn))
	mux.HandleFunc("POST /admin/host-report", admin.only(admin.hostReport))
	mux.HandleFunc("GET /live", live.serve)
	mux.HandleFunc("GET /monitor", monitors.serve)
	mux.HandleFunc("GET /metrics", metrics(c.Agent))
	return mux
}

// probe answers /livez and /readyz. It calls methods of the agent first, so that it doesn't answer
// if the agent hangs.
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
