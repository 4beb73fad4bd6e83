package security

import (
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// loopback makes an agent listen on a random loopback port.
var loopback = lab.Settings{"listen": "127.0.0.1:0"}

// maxMemoryUnderAttack is the limit for an agent's resident memory under attack, in bytes.
const maxMemoryUnderAttack = 60 << 20

// TestHostileIsMember checks that the attacker program is accepted as a normal member. Otherwise the other
// TestHostile tests would prove nothing.
func TestHostileIsMember(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	target := lab.StartAgent(t, nil, "target", secret, lab.Settings{"mesh": loopback})
	lab.AttackOver(t, lab.Attack(t, nil, secret, target, "none"))
	wait.For(t, "the target to have it as a member", func() error {
		nodes, err := target.Client().Nodes(t.Context())
		if err == nil && !slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Name == "mallory" && n.State == client.NodeAlive }) {
			err = errors.New("mallory is not a live member")
		}
		return err
	})
}

// TestHostileSizes lets a member announce multi-megabyte gossip messages on many streams. The data either never
// arrives or is highly compressed. The agent must not allocate memory for it.
func TestHostileSizes(t *testing.T) {
	t.Parallel()
	for _, attack := range []struct{ name, streams string }{{"pushpull", "600"}, {"usermsg", "600"}, {"lzw", "20"}} {
		t.Run(attack.name, func(t *testing.T) {
			secret := lab.NewSecret(t)
			target := lab.StartAgent(t, nil, "target", secret, lab.Settings{"mesh": loopback})
			before := residentMemory(t, target)
			lab.AttackOver(t, lab.Attack(t, nil, secret, target, attack.name, "-n", attack.streams))
			after := residentMemory(t, target)
			t.Logf("resident memory: %d MB before, %d MB after", before>>20, after>>20)
			if after > maxMemoryUnderAttack {
				t.Errorf("resident memory is %d MB, want at most %d", after>>20, maxMemoryUnderAttack>>20)
			}
		})
	}
}

// TestHostileForgedLeave lets a member claim that the owner has left, using both the current and the highest possible
// incarnation number. The owner's device must stay available.
func TestHostileForgedLeave(t *testing.T) {
	t.Parallel()
	device, secret := lab.NewTTY(t), lab.NewSecret(t)
	garage := lab.StartAgent(t, nil, "garage", secret, lab.Settings{"mesh": loopback, "devices": lab.Device("garage-lock", device.Path)})
	status, err := garage.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	consumer := lab.StartAgent(t, nil, "consumer", secret, lab.Settings{"mesh": loopback, "cluster": lab.Settings{"join": []string{status.Listen}}})
	consumer.WaitDevice("garage-lock")

	const times = 3
	var attackers []*lab.Process
	for _, incarnation := range []uint32{0, math.MaxUint32} {
		attackers = append(attackers, lab.Attack(t, nil, secret, consumer, "left", "-other", "garage", "-n", fmt.Sprint(times), "-size", fmt.Sprint(incarnation)))
	}

	wait.For(t, "the attacks to be over", func() error {
		resolved, err := consumer.Client().Resolve(t.Context(), "garage-lock")
		if err != nil || resolved.Device.State != client.DeviceAvailable {
			t.Fatalf("device state = %s (%s), %v; want available", resolved.Device.State, resolved.Device.Detail, err)
		}
		if slices.ContainsFunc(attackers, func(p *lab.Process) bool { return !strings.Contains(p.Output(), "attack over") }) {
			return errors.New("an attack is still running")
		}
		return nil
	})
}

// maxThirdPartyBytes limits the bytes that agents may send to a third party whose address fake members advertise. It
// allows for a few datagrams from each agent.
const maxThirdPartyBytes = 64 << 10

// TestHostileFakeMembers lets a member announce thousands of fake members at a third party's address. The agents must
// not flood that address, and a new host must still be able to join and find a device.
func TestHostileFakeMembers(t *testing.T) {
	device, secret := lab.NewTTY(t), lab.NewSecret(t)
	hub := lab.StartAgent(t, nil, "hub", secret, lab.Settings{"mesh": loopback})
	status, err := hub.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	joined := lab.Settings{"join": []string{status.Listen}}
	garage := lab.StartAgent(t, nil, "garage", secret, lab.Settings{"mesh": loopback, "cluster": joined, "devices": lab.Device("garage-lock", device.Path)})
	hub.WaitDevice("garage-lock")

	const uninvolved = "127.7.7.7"
	received := listenAt(t, uninvolved)
	lab.AttackOver(t, lab.Attack(t, nil, secret, hub, "sybil", "-n", "6000", "-other", uninvolved))
	newcomer := lab.StartAgent(t, nil, "newcomer", secret, lab.Settings{"mesh": loopback, "cluster": joined})
	t.Logf("a newcomer has the device after %v", wait.Within(t, "the device to be available", 5*time.Second, newcomer.CheckDevice("garage-lock")))

	agents := []*lab.Agent{hub, garage, newcomer}
	memory := watchMemory(t, agents, 15*time.Second)
	t.Logf("%d bytes to somebody uninvolved; resident memory at most %d MB", received.Load(), memory>>20)
	if received.Load() > maxThirdPartyBytes {
		t.Errorf("the agents sent %d bytes to the third party, want at most %d", received.Load(), maxThirdPartyBytes)
	}
	if memory > maxMemoryUnderAttack {
		t.Errorf("resident memory of an agent is %d MB, want at most %d", memory>>20, maxMemoryUnderAttack>>20)
	}
}

// listenAt counts the bytes received on the ports that the fake members advertise.
func listenAt(t *testing.T, address string) (received *atomic.Int64) {
	t.Helper()
	received = &atomic.Int64{}
	for port := range 8 {
		conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(address), Port: 49990 + port})
		if err != nil {
			t.Fatal(err)
		}

		done := make(chan struct{})
		go func() {
			defer close(done)
			for buffer := make([]byte, 2048); ; {
				n, _, err := conn.ReadFromUDPAddrPort(buffer)
				if err != nil {
					return
				}
				received.Add(int64(n))
			}
		}()
		t.Cleanup(func() { _ = conn.Close(); <-done })
	}
	return received
}

// watchMemory samples the agents' resident memory for the given time, and returns the highest value.
func watchMemory(t *testing.T, agents []*lab.Agent, during time.Duration) (most int64) {
	t.Helper()
	look := time.NewTicker(100 * time.Millisecond)
	defer look.Stop()
	for began := time.Now(); time.Since(began) < during; <-look.C {
		for _, a := range agents {
			most = max(most, residentMemory(t, a))
		}
	}
	return most
}
