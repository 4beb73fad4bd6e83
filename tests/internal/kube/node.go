package kube

import (
	"bytes"
	_ "embed"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/serialspan/serialspan/tests/internal/cgroup"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

//go:embed node.sh
var nodeScript string

// node is a machine that runs pods.
type node struct {
	*debian.Machine
	host    *lab.Host
	group   string // the cgroup of the node's pods
	connect func() // restores the network connection that PowerOff cut
}

// AddNode adds the named host to the cluster, and waits until it can run pods. The name must be one of n0 to n9.
// shown maps paths on the node to local files to mount there, as in debian.Start.
func (c *Cluster) AddNode(name string, shown map[string]string) *debian.Machine {
	c.tb.Helper()
	n := &node{host: c.network.Host(name), group: fmt.Sprintf("serialspan-test-%d-%s", os.Getpid(), name)}
	c.tb.Cleanup(func() { removeGroups(n.group) }) // runs after the machine has stopped

	files := map[string]string{"/dev/kmsg": os.DevNull} // the kubelet reads it to detect OOM kills
	maps.Copy(files, shown)
	for _, program := range []string{"kubelet", "kube-proxy", "kube-network-policies", "containerd", "containerd-shim-runc-v2", "ctr", "ptp", "host-local"} {
		file, err := filepath.EvalSymlinks(filepath.Join(c.programs, program))
		if err != nil {
			c.tb.Fatal(err)
		}
		files["/usr/bin/"+program] = file
	}

	n.Machine = debian.Start(c.tb, n.host, files)
	c.nodes[name] = n
	c.configure(n)
	c.join(n)
	return n.Machine
}

// configure writes the files of a new node.
func (c *Cluster) configure(n *node) {
	c.tb.Helper()
	pods := n.host.Addr.As4()
	subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 244, pods[2], 0}), 24)
	c.network.Route(subnet, n.host)

	n.MustRun("mkdir", "-p", "/etc/cni/net.d", "/var/lib/docker/containerd")
	n.Copy(runc(c.tb), "/usr/sbin/runc") // copied, because runc re-executes itself from an overlay, which hides bind mounts
	n.MustRun("chmod", "755", "/usr/sbin/runc")

	n.Copy(c.path("certs/apiserver.crt"), "/etc/authority.crt")
	n.Write("/etc/kubelet.conf", c.kubeconfig(n.host.Name, "/etc/authority.crt"))
	n.Write("/etc/admin.conf", c.kubeconfig("admin", "/etc/authority.crt"))
	n.Write("/etc/cni/net.d/ptp.conflist", fmt.Sprintf(`{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp",
 "ipam": {"type": "host-local", "ranges": [[{"subnet": %q}]], "routes": [{"dst": "0.0.0.0/0"}]}}]}
`, subnet))

	n.Write("/etc/containerd.toml", `version = 3
root = "/var/lib/docker/containerd" # an overlay cannot lie on an overlay
disabled_plugins = ["io.containerd.nri.v1.nri", "io.containerd.tracing.processor.v1.otlp"]
[plugins.'io.containerd.cri.v1.images'.pinned_images]
sandbox = "tests/pause:1"
[plugins.'io.containerd.cri.v1.runtime']
restrict_oom_score_adj = true
[plugins.'io.containerd.cri.v1.runtime'.cni]
bin_dirs = ["/usr/bin"]
use_internal_loopback = true
`)

	n.Write("/etc/kubelet.yaml", fmt.Sprintf(`apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
cgroupDriver: cgroupfs
cgroupRoot: /%s
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDomain: cluster.local
clusterDNS: [10.96.0.10]
evictionHard: {memory.available: 50Mi}
imageGCHighThresholdPercent: 100 # a deleted image of the tests can't be pulled again
failSwapOn: false
resolvConf: ""
`, n.group))

	n.Write("/etc/node.sh", nodeScript)
	var pause bytes.Buffer
	if err := image(&pause, "docker.io/tests/pause:1", []string{filepath.Join(c.programs, "pause")}); err != nil {
		c.tb.Fatal(err)
	}
	n.Write("/etc/pause.tar", pause.String())
}

// join starts containerd, the kubelet and the node's other daemons, and waits until the node can run pods. The
// daemons stop with the machine.
func (c *Cluster) join(n *node) {
	c.tb.Helper()
	name := n.host.Name
	var log bytes.Buffer
	cmd := n.Command("unshare", "--mount", "--propagation=private", "sh", "/etc/node.sh", n.group, name, n.host.Addr.String())
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &log, &log, time.Second // pods may outlive the command
	if err := n.StartInside(cmd); err != nil {
		c.tb.Fatal(err)
	}

	c.tb.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if c.tb.Failed() {
			text := log.String()
			c.tb.Logf("node %s:\n%s", name, text[max(0, len(text)-1<<16):])
		}
	})

	c.WaitFor("node "+name, "wait", "--for=condition=Ready", "node/"+name, "--timeout=1s")
	c.WaitFor("the default service account", "get", "serviceaccount", "default")
}

// PowerOff simulates a power failure: it cuts the node off the network, and then kills all its processes.
func (c *Cluster) PowerOff(name string) {
	c.tb.Helper()
	n := c.nodes[name]
	n.connect = c.network.Cut(c.tb, n.host, lab.Drop)
	n.Machine.PowerOff()
	removeGroups(n.group)
}

// PowerOn boots a node after PowerOff, and waits until it can run pods. The node keeps its files.
func (c *Cluster) PowerOn(name string) {
	c.tb.Helper()
	n := c.nodes[name]
	n.connect()
	n.Machine.PowerOn()
	c.join(n)
}

// removeGroups removes the cgroup v1 directories of a node's pods.
func removeGroups(name string) {
	tops, _ := filepath.Glob("/sys/fs/cgroup/*/" + name)
	for _, top := range tops {
		_ = cgroup.RemoveEmpty(top)
	}
}
