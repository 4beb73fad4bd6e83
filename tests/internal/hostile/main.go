// Command hostile is a member of the cluster that misbehaves, for tests of our
// own agents. It joins with the cluster secret as any agent does, finds its
// target, carries out one attack, says so on its output, and stays a member until
// SIGTERM. It speaks to nobody but the agents of the test that started it:
// Attack of package lab does that.
//
//	hostile -secret FILE -join HOST[:PORT] -target NODE -attack NAME [-n N] [-size BYTES] [-for TIME] [-device NAME] [-other NODE]
//
// To add an attack: write a function like those in gossip.go, in a file named
// after what it attacks, and give it a line in attacks. It has a member of the
// cluster in its hands: member.dial opens a stream to the target by any protocol,
// member.mesh does all else that an agent can do, and the flags say how much. It
// returns when everything is sent, or when ctx ends. Then write the test in
// tests/hostile_*_test.go: agents by lab.StartAgent, the attack by lab.Attack, and
// what an honest user must not notice.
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

// attacks are what -attack may name.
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

// options are how an attack is to be carried out; what they mean is the attack's.
type options struct {
	n      int           // how many
	size   int           // how large
	lasts  time.Duration // how long
	device string        // which device of the target
	other  string        // which member besides the target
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
			return nil // it was told to stop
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
