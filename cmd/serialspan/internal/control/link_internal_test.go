package control

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// TestCheckAttach calls checkAttach directly, because a test cannot connect to the socket as several users.
func TestCheckAttach(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: another user's agent leaves it to the kernel")
	}

	for _, test := range []struct {
		name string
		who  Caller
		file client.File
		want error
	}{
		{"no group", Caller{User: 1000}, client.File{Link: "/x"}, nil},
		{"the kernel's place", Caller{User: 1000}, client.File{Link: "/dev/pts/x"}, client.Refused},
		{"the kernel's place, for root", Caller{}, client.File{Link: "/proc/x"}, client.Refused},
		{"a group of the caller", Caller{User: 1000, Groups: []int{20, 1000}}, client.File{Link: "/x", Group: "20"}, nil},
		{"another group", Caller{User: 1000, Groups: []int{1000}}, client.File{Link: "/x", Group: "20"}, client.Refused},
		{"root's group", Caller{User: 1000, Groups: []int{1000}}, client.File{Link: "/x", Group: "root"}, client.Refused},
		{"no such group", Caller{User: 1000}, client.File{Link: "/x", Group: "no-such-group"}, client.Invalid},
		{"root names any group", Caller{}, client.File{Link: "/x", Group: "20"}, nil},
		{"another owner", Caller{User: 1000}, client.File{Link: "/x", Owner: "root"}, client.Refused},
		{"root names any owner", Caller{}, client.File{Link: "/x", Owner: "1000"}, nil},
	} {
		if err := checkAttach(test.who, client.AttachmentSpec{Device: "a", PTY: test.file}); !errors.Is(err, test.want) {
			t.Errorf("%s: checkAttach returned %v, want %v", test.name, err, test.want)
		}
	}
}

// The server identifies a connecting process by its user ID and all of its groups.
func TestCaller(t *testing.T) {
	listener, err := listen(filepath.Join(t.TempDir(), "s"), 0, "")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.remove()
	client, server := connect(t, listener)
	defer client.Close()
	defer server.Close()

	who := CallerOf(withCaller(t.Context(), server))
	groups, err := os.Getgroups()
	if err != nil || who.User != os.Geteuid() || !who.isInGroup(os.Getegid()) {
		t.Fatalf("the caller is %+v (Getgroups error: %v), want this process's user and group", who, err)
	}
	for _, gid := range groups {
		if !slices.Contains(who.Groups, gid) {
			t.Errorf("group %d is missing in %v", gid, who.Groups)
		}
	}
}

func connect(t *testing.T, listener *socketListener) (client, server net.Conn) {
	t.Helper()
	client, err := net.Dial("unix", listener.path)
	if err != nil {
		t.Fatal(err)
	}
	server, err = listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return client, server
}
