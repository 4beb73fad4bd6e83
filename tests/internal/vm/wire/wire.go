// Package wire defines the protocol between a test and its guest's init. They exchange gob-encoded messages over
// one virtio-serial port, and each message belongs to a call.
//
//	host                                   guest
//	Message{Call: 1, Start: {Kind: Run}}
//	                                       Message{Call: 1, Stream: Stdout, Data}
//	                                       Message{Call: 1, End: {Code: 0}}
//
// Calls run concurrently, and the host numbers them from 1. The guest first sends an empty Message, with Call 0,
// to signal that it is ready. Streams have no flow control.
package wire

import "net/netip"

// Port is the name of the virtio-serial port.
const Port = "serialspan.control"

// BootFile is the path of the JSON-encoded Boot in the initrd.
const BootFile = "/boot.json"

// DiskDir is where the guest mounts its disk.
const DiskDir = "/disk"

// Boot is the guest's boot configuration.
type Boot struct {
	Hostname   string
	Modules    []Module // in load order
	Interfaces []Interface
	Disk       bool // mount the disk at DiskDir
	Usr        bool // mount the 9p file system "usr" at /usr
}

// Module is a kernel module.
type Module struct {
	Path       string // path in the initrd
	Parameters string
}

// Interface is a network interface, found by its MAC address.
type Interface struct {
	MAC     string // "52:54:00:…", lower case
	Address netip.Prefix
	Gateway netip.Addr // optional
}

// Kind is the operation that a call performs.
type Kind uint8

// The kinds of calls.
const (
	// Run runs Args, streams its Stdout and Stderr, and finishes when it exits.
	Run Kind = iota + 1
	// Signal sends the signal Number to the process started by the call Target.
	Signal
	// Read sends the file Path on Stdout.
	Read
	// Write creates the file Path with the mode Number, and fills it with the host's data until EOF.
	Write
	// Dial connects to the address Args[1] on the network Args[0], and relays the connection.
	Dial
	// USB attaches a device with the speed Number to the virtual host controller, and relays its URBs.
	USB
	// PowerOff syncs the file systems and powers the guest off.
	PowerOff
)

// Start holds the parameters of a new call.
type Start struct {
	Kind   Kind
	Args   []string
	Path   string
	Number uint32
	Target uint64
}

// Stream identifies the stream that a message's Data belongs to.
type Stream uint8

// The streams of a call. Calls with a single stream use Stdout.
const (
	Stdout Stream = iota
	Stderr
)

// Message is one message of a call.
type Message struct {
	Call   uint64
	Start  *Start // set in a call's first message
	Stream Stream
	Data   []byte
	EOF    bool // the sender has no more data after this message
	End    *End // set in the guest's last message for a call
}

// End is the result of a call.
type End struct {
	Code  int    // exit status for Run; -1 if killed by a signal
	Error string // empty on success
}
