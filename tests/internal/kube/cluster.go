package kube

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// dnsService is the manifest of the cluster's DNS Service. It needs an explicit EndpointSlice, because CoreDNS
// runs on the control plane's host, not in a pod.
const dnsService = `{apiVersion: v1, kind: Service, metadata: {name: kube-dns, namespace: kube-system},
 spec: {clusterIP: 10.96.0.10, ports: [{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53, protocol: TCP}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [%s]}],
 metadata: {name: kube-dns, namespace: kube-system, labels: {kubernetes.io/service-name: kube-dns}},
 ports: [{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53, protocol: TCP}]}
`

// Cluster is a running Kubernetes cluster. It stops when the test ends.
type Cluster struct {
	tb       testing.TB
	programs string
	dir      string
	network  *lab.Network
	control  *lab.Host
	api      *lab.Process
	nodes    map[string]*node
}

// Start starts a control plane on the named host, and waits until the API server is ready.
func Start(tb testing.TB, network *lab.Network, control string) *Cluster {
	tb.Helper()
	lab.NeedRoot(tb)
	lab.NeedTools(tb, "helm")
	c := &Cluster{tb: tb, programs: programs(tb), dir: tb.TempDir(), network: network, control: network.Host(control), nodes: map[string]*node{}}

	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		tb.Fatal(err)
	}
	accounts := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	tokens := "admin,admin,1,system:masters\ncontroller,system:kube-controller-manager,2\nscheduler,system:kube-scheduler,3\n"
	for number := range 10 {
		tokens += fmt.Sprintf("n%d,system:node:n%[1]d,n%[1]d,system:nodes\n", number)
	}
	c.write("accounts.key", string(accounts))
	c.write("tokens.csv", tokens)
	for _, user := range []string{"admin", "controller", "scheduler"} {
		c.write(user+".conf", c.kubeconfig(user, filepath.Join(c.dir, "certs", "apiserver.crt")))
	}

	c.run("etcd", "--data-dir", c.path("etcd"), "--unsafe-no-fsync", "--log-level=warn")
	c.StartAPI()
	c.run("kube-controller-manager", "--kubeconfig="+c.path("controller.conf"), "--use-service-account-credentials", "--leader-elect=false",
		"--service-account-private-key-file="+c.path("accounts.key"), "--root-ca-file="+c.path("certs/apiserver.crt"))
	c.run("kube-scheduler", "--kubeconfig="+c.path("scheduler.conf"), "--leader-elect=false")

	c.write("Corefile", fmt.Sprintf(".:53 {\n errors\n kubernetes cluster.local {\n  kubeconfig %s\n }\n}\n", c.path("admin.conf")))
	c.run("coredns", "-conf", c.path("Corefile"))
	c.write("dns.yaml", fmt.Sprintf(dnsService, c.control.Addr))
	c.WaitFor("the namespace of the DNS service", "apply", "--filename="+c.path("dns.yaml"))
	return c
}

// StartAPI starts the API server with the extra flags in more, and waits until it is ready. Use it to restart the
// server after StopAPI.
func (c *Cluster) StartAPI(more ...string) {
	c.tb.Helper()
	c.api = c.run("kube-apiserver", append(more, "--etcd-servers=http://127.0.0.1:2379", "--secure-port=443", "--advertise-address="+c.control.Addr.String(),
		"--cert-dir="+c.path("certs"), "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file="+c.path("accounts.key"), "--service-account-signing-key-file="+c.path("accounts.key"),
		"--token-auth-file="+c.path("tokens.csv"), "--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
		"--allow-privileged", "--kubelet-preferred-address-types=InternalIP")...)
	c.WaitFor("the API server", "get", "--raw=/readyz")
}

// StopAPI kills the API server. The nodes and their pods keep running.
func (c *Cluster) StopAPI() {
	c.tb.Helper()
	if err := unix.Kill(c.api.PID, unix.SIGKILL); err != nil {
		c.tb.Fatalf("stop the API server: %v", err)
	}
	wait.For(c.tb, "the API server to stop", wait.Every(Interval, func() error {
		if _, err := c.Kubectl("get", "--raw=/livez"); err == nil {
			return errors.New("it still responds")
		}
		return nil
	}))
}

func (c *Cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *Cluster) write(name, text string) {
	c.tb.Helper()
	if err := os.WriteFile(c.path(name), []byte(text), 0o600); err != nil {
		c.tb.Fatal(err)
	}
}

func (c *Cluster) run(program string, args ...string) *lab.Process {
	c.tb.Helper()
	return lab.Run(c.tb, c.control, filepath.Join(c.programs, program), args...)
}

// kubeconfig returns a kubeconfig for user. The user's name is also the bearer token.
func (c *Cluster) kubeconfig(user, authority string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: it, contexts: [{name: it, context: {cluster: it, user: it}}],
 clusters: [{name: it, cluster: {server: "https://%s:443", certificate-authority: %q}}], users: [{name: it, user: {token: %s}}]}
`, c.control.Addr, authority, user)
}

// Command returns a kubectl command with the administrator's credentials.
func (c *Cluster) Command(args ...string) *exec.Cmd {
	return c.tool(filepath.Join(c.programs, "kubectl"), args)
}

// tool returns a command that runs program on the control plane's host, with the administrator's kubeconfig.
func (c *Cluster) tool(program string, args []string) *exec.Cmd {
	cmd := c.control.Command(context.Background(), program, append([]string{"--kubeconfig", c.path("admin.conf")}, args...)...)
	cmd.Env = append(os.Environ(), "HOME="+c.dir)
	return cmd
}

// Kubectl runs kubectl as an administrator.
func (c *Cluster) Kubectl(args ...string) (string, error) { return output(c.Command(args...), args) }

// Helm runs Helm as an administrator.
func (c *Cluster) Helm(args ...string) (string, error) { return output(c.tool("helm", args), args) }

// Render returns the output of "helm template" for a chart, without hooks. It needs no cluster.
func Render(tb testing.TB, chart, name string) string {
	tb.Helper()
	lab.NeedTools(tb, "helm")
	args := []string{"template", name, chart, "--namespace=" + name, "--no-hooks", "--api-versions=resource.k8s.io/v1"}
	out, err := output(exec.Command("helm", args...), args)
	if err != nil {
		tb.Fatal(err)
	}
	return out
}

func output(cmd *exec.Cmd, args []string) (string, error) {
	out, err := cmd.Output()
	if exit, ok := err.(*exec.ExitError); ok {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}

// MustKubectl is like Kubectl, but fails the test on an error.
func (c *Cluster) MustKubectl(args ...string) string {
	c.tb.Helper()
	out, err := c.Kubectl(args...)
	if err != nil {
		c.tb.Fatal(err)
	}
	return out
}

// Apply passes a manifest to "kubectl apply", and fails the test on an error.
func (c *Cluster) Apply(manifest string) {
	c.tb.Helper()
	args := []string{"apply", "--filename=-"}
	cmd := c.Command(args...)
	cmd.Stdin = strings.NewReader(manifest)
	if _, err := output(cmd, args); err != nil {
		c.tb.Fatal(err)
	}
}

const (
	// Limit replaces wait.Limit when waiting for Kubernetes or our controller. After an API server outage, their
	// retry backoff can exceed a minute.
	Limit = 3 * time.Minute
	// Interval is the polling interval for checks that run kubectl, which costs 0.2 s of CPU time per run.
	Interval = time.Second
)

// WaitFor runs kubectl until it succeeds.
func (c *Cluster) WaitFor(what string, args ...string) time.Duration {
	c.tb.Helper()
	return wait.Within(c.tb, what, Limit, wait.Every(Interval, func() error {
		_, err := c.Kubectl(args...)
		return err
	}))
}
