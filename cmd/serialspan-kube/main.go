// Command serialspan-kube gives serial devices to pods of Kubernetes, by Dynamic Resource Allocation.
//
//	kubelet ── plugin ── agent of this node ══ mesh ══ agent of the stick's node ── stick
//	  │          └── terminal ──┐
//	  └── pod ── /dev/serialspan/garage-zwave
//
// It is a module of its own, so that the agent doesn't depend on the libraries of Kubernetes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/internal/logqueue"
	"github.com/serialspan/serialspan/cmd/internal/logrepeat"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/controller"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/plugin"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/service"
)

const usage = `usage: serialspan-kube PART [flags]

plugin      runs on each node, and gives its pods the devices that they claim
service     runs on each node, and serves devices to its pods over TCP if their
            SerialDevice has service: true
controller  runs once per cluster, and tells Kubernetes which devices exist
unused      fails if pods are using devices; run it before you remove SerialSpan

Each part runs in a pod, and reaches its node's agent through the control socket,
$SERIALSPAN_CONTROL_SOCKET.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	queue := logqueue.New(os.Stderr)
	defer queue.Flush()
	log := slog.New(logrepeat.New(slog.NewTextHandler(queue, nil)))
	queue.ReportTo(log)
	klog.SetSlogLogger(log)
	err := run(ctx, log, os.Args[1:])
	logrepeat.Flush(log)
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(queue, "serialspan-kube:", err)
		queue.Flush()
		os.Exit(1)
	}
}

func run(ctx context.Context, log *slog.Logger, args []string) error {
	flags := flag.NewFlagSet("serialspan-kube", flag.ContinueOnError)
	flags.Usage = func() {
		fmt.Fprint(flags.Output(), usage, "\n")
		flags.PrintDefaults()
	}
	p, c := plugin.Plugin{Log: log}, controller.Controller{Log: log, Namespace: namespace()}
	part := ""
	if len(args) > 0 {
		part, args = args[0], args[1:]
	}
	switch part {
	case "plugin":
		flags.StringVar(&p.Kubelet, "kubelet", "/var/lib/kubelet", "the kubelet's `directory`, which must have the same path inside and outside the container")
		flags.StringVar(&p.CDI, "cdi", "/run/cdi", "the `directory` in which the container runtime looks for devices")
		flags.StringVar(&p.Ready, "ready", ":9647", "`address` that accepts connections while this program is serving the kubelet")
	case "controller":
		// These are not flags, since an older image.tag would refuse them.
		c.LacksPlugin = os.Getenv("SERIALSPAN_KUBE_PLUGIN") == "absent"
		c.Secret.IsExternal = os.Getenv("SERIALSPAN_KUBE_SECRET") == "external"
		c.DefaultNamespaces = strings.Fields(os.Getenv("SERIALSPAN_KUBE_NAMESPACES"))
		flags.StringVar(&c.Role, "owner", "serialspan", "`name` of the ClusterRole that owns all objects created by this program; Kubernetes removes them with it")
		flags.StringVar(&c.Nodes, "nodes", "", "`selector` for the nodes that run the plugin, KEY=VALUE,...; default: all nodes")
		flags.BoolVar(&c.Services, "services", false, "the plugin's pods also serve devices over TCP")
		flags.DurationVar(&c.Failover, "failover", 0, "how `long` a node may be unresponsive before its pods with devices are deleted; default: forever")
		flags.StringVar(&c.Secret.Name, "secret", "", "`name` of the Secret that holds the agents' cluster secret; created if it does not exist")
		flags.StringVar(&c.Secret.File, "secret-file", "", "`file` in which this node's agent stores the cluster secret; after a rotation it is copied to --secret")
	case "service", "unused":
	case "-h", "--help", "help":
		flags.Usage()
		return flag.ErrHelp
	default:
		flags.Usage()
		return fmt.Errorf("unknown part %q; use plugin, service, controller or unused", part)
	}
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("%s takes only flags, not %q", part, flags.Arg(0))
	}
	config, err := rest.InClusterConfig()
	if err != nil {
		return fmt.Errorf("find the API server: %w; run it in a pod", err)
	}
	config.QPS, config.Burst = 50, 200 // a machine may bring 200 devices at once, with three objects each
	api, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	objects, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	if part == "unused" {
		return controller.CheckUnused(ctx, api)
	}
	ctx = untilReplaced(ctx, filepath.Dir(client.FindSocket()))
	switch part {
	case "plugin":
		p.API, p.Dynamic = api, objects
		err = p.Run(ctx)
	case "service":
		err = service.Run(ctx, objects, log)
	default:
		c.API, c.Dynamic = api, objects
		err = c.Run(ctx)
	}
	if cause := context.Cause(ctx); errors.Is(cause, errReplaced) {
		return cause
	}
	return err
}

// namespace returns the namespace of this pod.
func namespace() string {
	text, _ := os.ReadFile("/var/run/secrets/kubernetes.io/serviceaccount/namespace") // none outside of a pod
	return strings.TrimSpace(string(text))
}
