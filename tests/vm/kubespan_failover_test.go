package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// talosGuest boots a VM in place of host, with a kernel WireGuard interface named kubespan, and Talos's routing
// and nftables rules.
func talosGuest(t *testing.T, host *lab.Host, secret string, device lab.KubeSpanDevice, sticks ...vm.Stick) *vm.VM {
	t.Helper()
	v := vm.Start(t, vm.Config{
		Name: host.Name, Disk: vm.NewDisk(t), Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.InPlaceOf(t, host)}, Sticks: sticks,
		Modules: []string{"wireguard", "nf_tables"}, Programs: []string{"ip", "wg", "nft"},
	})
	v.MustRun("ip", "link", "set", "lo", "up")
	for path, text := range map[string]string{"/etc/wg.conf": device.WG(), "/etc/talos.nft": device.NFT()} {
		if err := v.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	guestIP(v, device.Rules())
	startGuestSpan(v, device)
	v.MustRun("nft", "-f", "/etc/talos.nft")
	return v
}

func guestIP(v *vm.VM, all []string) {
	for _, args := range all {
		v.MustRun(append([]string{"/bin/ip"}, strings.Fields(args)...)...)
	}
}

func startGuestSpan(v *vm.VM, device lab.KubeSpanDevice) {
	v.MustRun("/bin/ip", "link", "add", "kubespan", "type", "wireguard")
	v.MustRun("wg", "setconf", "kubespan", "/etc/wg.conf")
	guestIP(v, device.Link())
}

// guestSettings dumps a VM's network configuration, like lab.Host.Settings.
func guestSettings(v *vm.VM) string {
	var all strings.Builder
	for _, args := range []string{"/bin/ip -d link", "/bin/ip address", "/bin/ip -4 route show table all", "/bin/ip -6 route show table all", "/bin/ip -4 rule", "/bin/ip -6 rule", "nft list ruleset", "wg showconf kubespan"} {
		fmt.Fprintf(&all, "# %s\n%s", args, v.MustRun(strings.Fields(args)...))
	}
	return all.String()
}

// TestKubeSpanWithKernelWireGuard boots two VMs with Talos's network setup and kernel WireGuard. Their agents have no join
// address, and must find and reach each other over KubeSpan. A third host without KubeSpan joins through one of
// them.
//
// KubeSpan then fails twice during a session: first its packets are dropped, and then its interface is deleted.
// Each time, the agents must fail over to their own tunnel without losing data, and switch back when it recovers.
func TestKubeSpanWithKernelWireGuard(t *testing.T) {
	lab.NeedTools(t, "wg", "nft")
	network, secret := lab.NewNetwork(t, "edge", "consumer", "plain"), lab.NewSecret(t)
	hosts := []*lab.Host{network.Host("edge"), network.Host("consumer")}
	devices := lab.NewKubeSpan(t, lab.KubeSpanLeastMTU, hosts[0].Addr, hosts[1].Addr)
	edgeVM := talosGuest(t, hosts[0], secret, devices[0], vm.Stick{ID: "stick", Serial: "Z1", Port: "1"})
	consumerVM := talosGuest(t, hosts[1], secret, devices[1])

	var before string
	wait.For(t, "the guest's kernel to be done with addresses", func() error {
		before = guestSettings(consumerVM)
		if !strings.Contains(before, "inet6 fe80::") || strings.Contains(before, "tentative") {
			return errors.New("eth0 has no usable link-local address yet")
		}
		return nil
	})

	plain := lab.Settings{"mesh": lab.Settings{"lan": false}}
	edge := vmagent.Start(t, edgeVM, "edge", lab.Settings{
		"mesh": plain["mesh"], "devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"serial": "Z1"}, "name": "far-stick"}}}})
	consumer := vmagent.Start(t, consumerVM, "consumer", plain)
	beside := lab.StartAgent(t, network.Host("plain"), "plain", secret, lab.Settings{"cluster": lab.Settings{"join": []string{hosts[0].Addr.String()}}})
	observe.WaitDeviceState(t, consumer.Client, "far-stick", client.DeviceAvailable)
	beside.WaitDevice("far-stick")

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	stream, err := consumer.Client.OpenPort(ctx, "far-stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	go func() { // the stick echoes
		_, _ = io.Copy(edgeVM.Stick("stick"), edgeVM.Stick("stick"))
	}()

	path := func(want string, deadline time.Duration) {
		t.Helper()
		for from, to := range map[*vmagent.Agent]string{consumer: "edge", edge: "consumer"} {
			wait.Within(t, fmt.Sprintf("%s to reach %s on path %q", from.Name, to, want), deadline, func() error {
				nodes, err := from.Client.Nodes(t.Context())
				for _, n := range nodes {
					if n.Name == to && n.Path != want {
						err = fmt.Errorf("path = %q", n.Path)
					}
				}
				return err
			})
		}
	}

	path("kubespan", wait.Limit)
	status, err := consumer.Client.Status(t.Context())
	if err != nil || status.KubeSpan == nil {
		t.Errorf("status = %+v, %v; want it to include KubeSpan", status, err)
	} else {
		span := status.KubeSpan
		if span.Rights != "NET_ADMIN" {
			t.Errorf("KubeSpan rights = %q, want NET_ADMIN", span.Rights)
		}
		if span.Bypass != "mark" {
			t.Errorf("KubeSpan bypass = %q, want mark", span.Bypass)
		}
		if !span.Rule || !span.Forced {
			t.Errorf("KubeSpan status has Rule=%t and Forced=%t, want both true", span.Rule, span.Forced)
		}
		if status.Members != 3 {
			t.Errorf("the consumer sees %d members, want 3", status.Members)
		}
	}
	traffic.Exchange(t, stream, time.Second, 0, nil)

	// Drop KubeSpan's packets. The agent must not change the network settings to cope.
	var heal func()
	silent := traffic.Exchange(t, stream, 4*time.Second, time.Second, func() { heal = network.SilenceKubeSpan(t) })
	path("direct", 2*time.Second)
	heal()
	path("kubespan", wait.Limit)
	if now := guestSettings(consumerVM); now != before {
		t.Errorf("the consumer's network settings changed; before:\n%s\nafter:\n%s", observe.OnlyIn(before, now), observe.OnlyIn(now, before))
	}

	// Delete the KubeSpan interface, and then recreate it.
	removed := traffic.Exchange(t, stream, 3*time.Second, time.Second, func() { consumerVM.MustRun("/bin/ip", "link", "del", "kubespan") })
	path("direct", 2*time.Second)
	startGuestSpan(consumerVM, devices[1])
	path("kubespan", wait.Limit)
	traffic.Exchange(t, stream, time.Second, 0, nil)

	t.Logf("failover took %v with packets dropped, and %v with the interface deleted", silent, removed)
	// TestKubeSpan enforces 1 s in network namespaces. Emulated VMs on a busy host are about three times slower.
	if max(silent, removed) > 3*time.Second {
		t.Errorf("the longest failover took %v, want at most 3s", max(silent, removed))
	}
}
