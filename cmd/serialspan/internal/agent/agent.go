package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/board"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/catchup"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/registrysync"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster/secretfile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/attachments"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/esphome"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/historydir"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/standby"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability/narrow"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability/outdated"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability/silence"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/statefile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/servicemanager"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/kubespan"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

// sessionProtocol is the stream protocol of package bridge/session.
const sessionProtocol = "serial/1"

// Options are the arguments of New.
type Options struct {
	Config  configs.Config
	Logger  *slog.Logger // nil discards
	Version string       // of the software; any text, see fitVersion

	// Reload reads the configuration again after its file changed, and for each
	// of Hangups. Default: the file is not watched.
	Reload  func() (configs.Config, error)
	Hangups <-chan os.Signal
	// Restart gets a value when a caller asks for a restart; it needs a buffer. Default: the agent refuses.
	Restart chan<- struct{}
	// Level is the level of Logger. The agent sets it when log.level changes. Default: that needs
	// a restart.
	Level *slog.LevelVar
	// MachineID tells this machine from one whose state directory was copied.
	// Default: what machine-id(5) says.
	MachineID string
	// Root has the /sys and /proc that tell this board from another. Default: the machine's.
	Root fs.FS

	// Manager is the service manager that started the process. It is told when the agent is
	// ready and when it stops, and it keeps PTYs over a restart. Default: there is none.
	Manager *servicemanager.Manager
	// ManagerErr says why there is no Manager, although the environment names one.
	ManagerErr error
	// Socket is the UDP socket; default one at Config.Mesh.Listen. Run closes it.
	Socket mesh.Socket
	// WebSocket has the listener and the dialler of WebSockets; default those of Config.Mesh.WebSocket, by TCP.
	WebSocket mesh.WebSocket
	// Wall is the wall clock, as in mesh.Config.
	Wall func() time.Time
	// Ports are the serial ports to publish; default this machine's.
	Ports publish.Ports
	// IsApp says that this is the Home Assistant app; see publish.Config.OnlyAsked.
	IsApp bool
	// Clock gives the events of earlier runs their age; default this machine's.
	Clock events.Clock
}

// Agent is one node. It implements control.Agent; its methods are safe for
// concurrent use, before and after Run too.
type Agent struct {
	options Options
	log     *slog.Logger
	start   time.Time
	secret  identity.Secret

	store      *mesh.Store
	socket     mesh.Socket
	webSocket  mesh.WebSocket
	mesh       *mesh.Mesh
	registry   *registry.Registry
	sync       *registrysync.Engine
	publisher  *publish.Publisher
	attacher   *attach.Attacher
	own        *statefile.File[[]publish.Named] // sticks of this machine
	resolver   *resolver.Resolver
	terminals  *statefile.File[attach.Memory]
	busMark    *busMark
	handovers  *statefile.File[savedHandovers]
	choices    choiceFiles
	histories  *historydir.Dir
	wanted     *attachments.Set
	standby    *standby.Gateways
	offers     *esphome.Set       // to Home Assistant
	settings   *settings.Settings // the configuration in use
	changes    changes            // wakes those who watch the state of the agent
	silent     *silence.Tracker   // nodes that do not answer
	outdated   *outdated.Members  // members that are too old
	board      *board.Record      // tells a cloned disk
	separated  atomic.Bool        // Separate has given up the identity; the next agent makes a new one
	events     *events.Log
	waits      *waits.Tracker // programs whose bytes do not flow
	narrow     *narrow.Paths
	sparing    *sparing // of metered lines
	problems   *problems.List
	catchup    *catchup.Start
	needed     []string                        // devices of attachments and offers at the start
	listed     chan struct{}                   // closed when the registry has this node's devices for the first time
	refused    atomic.Pointer[error]           // why the registry lacks devices of this node
	ready      atomic.Bool                     // the attachments are there
	webProblem atomic.Pointer[problem.Problem] // why HTTP is not served
	secretFile *secretfile.File

	restrictions *statefile.File[savedRestrictions]

	peers atomic.Pointer[[]identity.NodeID]          // alive, without this node
	names atomic.Pointer[map[identity.NodeID]string] // of all known members
}

// New reads the cluster secret, and opens the state directory and the UDP socket. Run closes
// them. If New fails, it closes them itself.
func New(options Options) (agent *Agent, err error) {
	if options.Logger == nil {
		options.Logger = slog.New(slog.DiscardHandler)
	}
	options.Version = fitVersion(options.Version)
	a := &Agent{options: options, log: options.Logger, start: time.Now(), waits: waits.New(), listed: make(chan struct{})}
	a.catchup = catchup.New(a.startFacts)
	a.peers.Store(new([]identity.NodeID))
	a.names.Store(new(map[identity.NodeID]string))
	defer func() {
		if err != nil {
			a.close()
		}
	}()
	if err := a.readSettings(); err != nil {
		return nil, err
	}
	if err := a.openMesh(); err != nil {
		return nil, err
	}
	if err := a.openRegistry(); err != nil {
		return nil, err
	}
	a.openSparing()
	a.openEvents()
	a.openChecks()
	a.openStandby()
	a.openNames()
	a.openBridge()
	a.noteNeeded()
	return a, nil
}

func (a *Agent) openMesh() (err error) {
	config := &a.options.Config
	if a.secret, err = identity.ReadSecretFile(config.Cluster.SecretFile); err != nil {
		if errors.Is(err, os.ErrNotExist) {
			err = fmt.Errorf("%w; make a cluster with `serialspan init`, or join one with `serialspan join`", err)
		}
		return err
	}
	// Open the state directory last, since that writes the boot counter. If the port is taken,
	// the service manager starts the agent again and again.
	if a.socket = a.options.Socket; a.socket == nil {
		if a.socket, err = mesh.ListenUDP(config.Mesh.Listen); err != nil {
			return err
		}
	}
	if err := a.listenForWebSockets(); err != nil {
		return err
	}
	if a.store, err = mesh.OpenStore(config.Node.StateDir, cmp.Or(a.options.MachineID, system.MachineID())); err != nil {
		return err
	}
	id, origin := a.store.Identity()
	if origin == identity.Replaced {
		a.log.Warn("state directory was copied from another host, so this host made a new identity", "path", a.store.Dir())
	}
	if err := a.store.EpochError(); err != nil {
		a.log.Warn("boot counter cannot be written, the mesh will be asked for it", "err", err)
	}
	a.secretFile = secretfile.New(config.Cluster.SecretFile, a.store.Dir(), a.log)
	a.board = board.Open(a.store.Dir(), id.ID(), a.options.Root, a.log)
	var span mesh.KubeSpan
	if config.Mesh.KubeSpan != "off" {
		span = kubespan.New(kubespan.Config{Logger: a.log})
	}
	a.mesh, err = mesh.New(mesh.Config{
		Store: a.store, Secret: a.secret, Name: config.Node.Name, Socket: a.socket, OtherBoard: a.board.IsOther(),
		Version: a.options.Version, Join: config.Cluster.Join, Advertise: config.Mesh.Advertise, WebSocket: a.webSocket, Wall: a.options.Wall,
		Protocols:   []string{registrysync.Protocol, sessionProtocol, signalProtocol, esphome.Protocol, reportProtocol, accessProtocol, witnessProtocol, standby.Protocol},
		Admit:       a.settings.Admits,
		Admins:      a.settings.Admins,
		OnSecret:    a.secretFile.Keep,
		OnRemoved:   a.nodeRemoved,
		LAN:         config.Mesh.LAN,
		Relay:       map[string]mesh.RelayMode{"on": mesh.RelayOn, "off": mesh.RelayOff}[config.Mesh.Relay],
		Metered:     config.Mesh.Metered,
		KubeSpan:    span,
		OnBroadcast: func(message []byte) { a.sync.OnBroadcast(message) },
		Known:       func(message []byte) bool { return a.sync.Knows(message) },
		Digest:      func() [8]byte { return a.sync.Digest() },
		OnDiffer:    func(id identity.NodeID) { a.sync.OnDiffer(id) },
		Logger:      a.log,
	})
	if err != nil {
		return err
	}
	// The file may have an older secret than the one in use when the agent stopped.
	if secret := a.mesh.Secret(); secret != a.secret {
		a.secret = secret
		a.secretFile.Keep(secret)
	}
	return nil
}

// compareEvery is how often the registry is compared with that of a random member, although
// gossip carries digests that show differences sooner.
const compareEvery = 5 * time.Minute

func (a *Agent) openRegistry() error {
	id, _ := a.store.Identity()
	a.registry = registry.New(registry.Config{
		Identity: id, Cluster: a.secret.Cluster, NodeName: a.options.Config.Node.Name,
		Refuse: a.mesh.IsRemoved,
	})
	a.sync = registrysync.New(registrysync.Config{
		Registry: a.registry,
		Self:     id.ID(),
		Peers:    func() []identity.NodeID { return *a.peers.Load() },
		Dial: func(ctx context.Context, to identity.NodeID) (net.Conn, error) {
			conn, err := a.mesh.Dial(ctx, to, registrysync.Protocol)
			if err != nil {
				a.narrow.Suspect(to, time.Time{})
			}
			return conn, err
		},
		Accept: func(ctx context.Context) (net.Conn, identity.NodeID, error) {
			return a.mesh.Accept(ctx, registrysync.Protocol)
		},
		Broadcast: a.mesh.Broadcast,
		Interval:  compareEvery,
		IsMetered: a.mesh.IsMetered,
		Logger:    a.log,
	})
	return a.sync.SetEpoch(a.store.Epoch())
}

// openChecks makes the parts that find out what is wrong with other members.
func (a *Agent) openChecks() {
	a.silent = silence.New(silence.Config{Mesh: a.mesh, Devices: a.registry.Devices, AskWitness: a.askWitness, IsStarting: a.IsStarting})
	a.problems = problems.New(problems.Config{Find: a.findProblems, Confirm: a.silent.Confirm, OnBegin: a.events.ProblemBegan, OnEnd: a.events.ProblemEnded})
	a.narrow = narrow.New(narrow.Config{Mesh: a.mesh, ShortTimeout: silence.Timeout, NameOf: a.nameOf, OnChange: a.changes.tell})
	a.outdated = outdated.New(outdated.Config{Version: a.options.Version, Members: a.mesh.Members, Ask: a.askForReport, OnChange: a.changes.tell})
}

// now is the monotonic time since New, the clock of the registry.
func (a *Agent) now() time.Duration { return time.Since(a.start) }

// Run runs the node until ctx ends, and returns nil then.
func (a *Agent) Run(ctx context.Context) (err error) {
	defer a.close()
	a.events.Start()
	defer func() { a.events.Stop(err) }()
	// The end has an order:
	//
	//  1. The mesh tells the members that this node leaves. Sessions still run in that second.
	//  2. What uses the mesh stops. It closes its sessions, or leaves them to the next agent.
	//  3. The mesh stops.
	usersCtx, stopUsers := context.WithCancel(context.WithoutCancel(ctx))
	defer stopUsers()
	meshCtx, stopMesh := context.WithCancel(context.WithoutCancel(ctx))
	defer stopMesh()

	var meshRun errgroup.Group
	meshRun.Go(func() error {
		defer stopUsers()
		return a.mesh.Run(meshCtx)
	})
	meshRun.Go(func() error {
		defer stopUsers()
		select {
		case <-ctx.Done():
			a.mesh.Leave()
		case <-meshCtx.Done():
		}
		return nil
	})
	users, usersCtx := errgroup.WithContext(usersCtx)
	users.Go(func() error { return a.sync.Run(usersCtx) })
	users.Go(func() error {
		defer a.busMark.remove()
		return a.publisher.Run(usersCtx)
	})
	users.Go(func() error { return a.attacher.Run(usersCtx) })
	users.Go(func() error { return a.serveSessions(usersCtx) })
	users.Go(func() error {
		return serveRequests(usersCtx, a, signalProtocol, profile.MaxRun+signalPatience, a.serveSignal)
	})
	users.Go(func() error { return a.offers.Run(usersCtx) })
	users.Go(func() error { return serveRequests(usersCtx, a, reportProtocol, reportTimeout, a.serveReport) })
	users.Go(func() error { return serveRequests(usersCtx, a, accessProtocol, reportTimeout, a.serveAccess) })
	users.Go(func() error { return serveRequests(usersCtx, a, witnessProtocol, reportTimeout, a.serveWitness) })
	users.Go(func() error { return serveRequests(usersCtx, a, standby.Protocol, reportTimeout, a.serveStandby) })
	users.Go(func() error { a.standby.Run(usersCtx); return nil })
	users.Go(func() error { a.followStart(usersCtx); return nil })
	users.Go(func() error { a.tellRefused(usersCtx); return nil })
	users.Go(func() error { a.followWaits(usersCtx); return nil })
	users.Go(func() error { a.narrow.Run(usersCtx); return nil })
	users.Go(func() error { a.problems.Run(usersCtx); return nil })
	users.Go(func() error { a.followEvents(usersCtx); return nil })
	users.Go(func() error { a.serveWeb(usersCtx); return nil })
	users.Go(func() error { a.followMembers(usersCtx); return nil })
	users.Go(func() error { a.outdated.Run(usersCtx); return nil })
	users.Go(func() error { a.tellManager(ctx, usersCtx); return nil })
	users.Go(func() error { a.maintain(usersCtx); return nil })
	if path := a.options.Config.Control.Socket; path != "" {
		users.Go(func() error {
			select { // commands that attach a device need the attacher
			case <-a.attacher.Started():
			case <-usersCtx.Done():
				return nil
			}
			return control.Run(usersCtx, control.Config{
				Agent: a, Socket: path, Mode: a.options.Config.Control.Mode.Perm(), Group: a.options.Config.Control.Group,
				SessionKey: a.sessionKey(), LinkFor: a.wanted.LinkFor, Observe: a.observeProgram, Unplugged: a.resolver.Unplugged, Logger: a.log,
			})
		})
	}
	a.log.Info("agent runs", "node", a.options.Config.Node.Name, "id", a.mesh.Self().String(),
		"listen", a.socket.LocalAddr().String(), "version", a.options.Version)

	err = users.Wait()
	a.forgetOriginal()
	for _, f := range a.stateFiles() {
		f.Close()
	}
	stopMesh()
	if cause := meshRun.Wait(); cause != nil { // the mesh failed first, and its users after it
		err = cause
	}
	a.silent.Wait()
	if ctx.Err() != nil && onlyEnded(err) {
		a.log.Info("agent stopped")
		return nil
	}
	return err
}

// sessionKey is control.Config.SessionKey: a signature that only this node can make, and that it
// never shows.
func (a *Agent) sessionKey() []byte {
	id, _ := a.store.Identity()
	return id.Sign("serialspan key of local sessions v1", nil)
}

// onlyEnded reports whether err only says that the agent was stopped.
func onlyEnded(err error) bool {
	return err == nil || errors.Is(err, context.Canceled) || errors.Is(err, net.ErrClosed)
}

func (a *Agent) close() {
	if a.socket != nil {
		a.socket.Close()
	}
	if a.webSocket.Listener != nil {
		a.webSocket.Listener.Close()
	}
	if a.store != nil {
		a.store.Close()
	}
}
