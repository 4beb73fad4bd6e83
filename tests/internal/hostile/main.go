// Command hostile is a misbehaving cluster member, used to test our own agents. It joins with the cluster secret,
// finds its target, runs one attack, logs that it has finished, and remains a member until SIGTERM. Tests start it
// with lab.Attack, and it talks only to that test's agents.
//
//	hostile -secret FILE -join HOST[:PORT] -target NODE -attack NAME [-n N] [-size BYTES] [-for TIME] [-device NAME] [-other NODE]
//
// To add an attack, write a function like those in gossip.go, in a file named after the component under test, and
// add it to attacks. member.dial opens a stream to the target, member.mesh provides the rest of the mesh API, and
// the flags set the size. The function returns when it has sent everything or ctx is done. Then add a test in
// tests/security/hostile_*_test.go that starts agents with lab.StartAgent, runs lab.Attack, and checks that legitimate
// users are unaffected.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// attacks maps the values of -attack to their implementations.
var attacks = map[string]func(context.Context, *member) error{
	"none":     func(context.Context, *member) error { return nil },
	"pushpull": announceMembers,
	"usermsg":  announceMessage,
	"lzw":      sendCompressed,
	"left":     tellLeft,
	"sybil":    inventMembers,

	"strand":   giveUpStreams,
	"opens":    readAlong,
	"controls": sendControls,
	"frames":   sendFrames,

	"flood":  flood,
	"report": forgeReports,
}

// options holds an attack's parameters. Their exact meaning depends on the attack.
type options struct {
	n      int
	size   int
	lasts  time.Duration
	device string // name of a device on the target
	other  string // a member other than the target
}

func main() {
	log.SetFlags(log.Lmicroseconds)
	var o options
	secret := flag.String("secret", "", "file with the cluster secret")
	join := flag.String("join", "", "address to join through")
	target := flag.String("target", "", "name of the node to attack")
	attack := flag.String("attack", "none", "what to do")
	flag.IntVar(&o.n, "n", 1, "how many")
	flag.IntVar(&o.size, "size", 0, "how large")
	flag.DurationVar(&o.lasts, "for", time.Second, "how long")
	flag.StringVar(&o.device, "device", "", "a device of the target")
	flag.StringVar(&o.other, "other", "", "name of another member")
	flag.Parse()
	if err := run(*secret, *join, *target, *attack, o); err != nil {
		log.Fatal(err)
	}
}

func run(secretFile, join, target, attack string, o options) error {
	act, known := attacks[attack]
	if !known {
		return fmt.Errorf("no attack %q", attack)
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()

	secret, err := identity.ReadSecretFile(secretFile)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "hostile")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	store, err := mesh.OpenStore(dir, "a hostile machine")
	if err != nil {
		return err
	}
	defer store.Close()

	socket, err := mesh.ListenUDP(":0")
	if err != nil {
		return err
	}
	defer socket.Close()
	m, err := mesh.New(mesh.Config{
		Store: store, Secret: secret, Name: "mallory", Socket: socket, Join: []string{join}, Protocols: []string{inspectProtocol},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}

	var running errgroup.Group
	running.Go(func() error { return m.Run(ctx) })
	running.Go(func() error {
		self := &member{mesh: m, secret: secret, options: o}
		var err error
		if self.target, err = self.find(ctx, target); err != nil {
			return nil // stopped by a signal
		}

		began := time.Now()
		if err := act(ctx, self); err != nil && ctx.Err() == nil {
			stop()
			return fmt.Errorf("attack %s: %w", attack, err)
		}
		log.Printf("attack over: %s took %v", attack, time.Since(began).Round(time.Millisecond))
		return nil
	})
	return running.Wait()
}
