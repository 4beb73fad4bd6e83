package kube

import (
	"bytes"
	_ "embed"
	"fmt"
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
	group   string // the control group of its pods
	connect func() // ends the silence of PowerOff
}

// AddNode makes a host a node and returns when it can run pods. Nodes are called n0 to n9.
// shown is as for debian.Start.
func (c *Cluster) AddNode(name string, shown map[string]string) *debian.Machine {
	c.tb.Helper()
	n := &node{host: c.network.Host(name), group: fmt.Sprintf("serialspan-test-%d-%s", os.Getpid(), name)}
	c.tb.Cleanup(func() { removeGroups(n.group) })      // after the machine
	files := map[string]string{"/dev/kmsg": os.DevNull} // the kubelet looks there for killed processes
	for path, file := range shown {
		files[path] = file
	}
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
	n.Copy(runc(c.tb), "/usr/sbin/runc") // a copy: runc starts itself from an overlay, which shows no bind mount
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

// join starts what makes a machine a node, as long as the machine runs, and returns when it
// can run pods.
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
	c.WaitFor("accounts for pods", "get", "serviceaccount", "default")
}

// PowerOff ends all processes of a node at once, and nobody is told.
func (c *Cluster) PowerOff(name string) {
	c.tb.Helper()
	n := c.nodes[name]
	n.connect = c.network.Cut(c.tb, n.host, lab.Drop)
	n.Machine.PowerOff()
	removeGroups(n.group)
}

// PowerOn starts a node again after PowerOff, with the files that it had, and returns when
// it can run pods.
func (c *Cluster) PowerOn(name string) {
	c.tb.Helper()
	n := c.nodes[name]
	n.connect()
	n.Machine.PowerOn()
	c.join(n)
}

// removeGroups removes the control groups of version 1 that a node's pods had.
func removeGroups(name string) {
	tops, _ := filepath.Glob("/sys/fs/cgroup/*/" + name)
	for _, top := range tops {
		_ = cgroup.RemoveEmpty(top)
	}
}
