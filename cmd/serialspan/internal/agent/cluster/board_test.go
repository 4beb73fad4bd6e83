package cluster

import (
	"log/slog"
	"testing"
	"testing/fstest"

	"github.com/serialspan/serialspan/mesh/identity"
)

func TestBoardsDifferOnlyByRealNumbers(t *testing.T) {
	const (
		tree, cpu    = "sys/firmware/devicetree/base/serial-number", "proc/cpuinfo"
		uuid, serial = "sys/class/dmi/id/product_uuid", "sys/class/dmi/id/board_serial"
		wyse         = "4c4c4544-0042-3510-8052-b7c04f4e5032\n"
	)
	type files = map[string]string
	read := func(f files) board {
		root := fstest.MapFS{}
		for path, text := range f {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		return readBoard(root)
	}

	for _, row := range []struct {
		what        string
		one, other  files
		same, known bool
	}{
		{"two Pis", files{tree: "10000000a3f1c27e\x00"}, files{tree: "100000007be04d19\x00"}, false, true},
		{"a Pi, then in a container", files{tree: "00000000a3f1c27e\x00"}, files{cpu: "Revision\t: a02082\nSerial\t\t: 00000000a3f1c27e\n"}, true, true},
		{"two PCs", files{uuid: wyse}, files{uuid: "4c4c4544-0042-3510-8052-b7c04f4e5033\n"}, false, true},
		{"a kernel that writes capitals", files{uuid: wyse}, files{uuid: "4C4C4544-0042-3510-8052-B7C04F4E5032\n"}, true, true},
		{"only the board's serial number", files{serial: "/7B5RPN2/CN7220/\n"}, files{serial: "/9C1XQN2/CN7220/\n"}, false, true},
		{"unreadable", files{uuid: wyse}, files{}, false, false},
		{"numbers of two kinds", files{uuid: wyse}, files{tree: "10000000a3f1c27e"}, false, false},
	} {
		if same, known := read(row.one).compare(read(row.other)); same != row.same || known != row.known {
			t.Errorf("%s: got same=%v, known=%v; want %v, %v", row.what, same, known, row.same, row.known)
		}
	}

	for _, text := range []string{
		"", "0000000000000000", "00000000-0000-0000-0000-000000000000", "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF", "fefefefe-fefe-fefe-fefe-fefefefefefe",
		"03000200-0400-0500-0006-000700080009", "00020003-0004-0005-0006-000700080009", "12345678-1234-5678-90ab-cddeefaabbcc",
		"To be filled by O.E.M.", "Default string", "Not Specified", "None", "N/A", "Base Board Serial Number", "0123456789", "123456789", "1234567890",
	} {
		if got := read(files{tree: text, uuid: text + "\n", serial: text + "\n"}); got != (board{}) {
			t.Errorf("the placeholder %q is read as %+v", text, got)
		}
	}
}

func TestRecordedBoardAgreesInAllNumbers(t *testing.T) {
	dir, log, node := t.TempDir(), slog.New(slog.DiscardHandler), identity.NodeID{1}
	openBoardRecord(dir, node, board{DMIUUID: "4c4c", DMISerial: "7b5r"}, log)
	for here, want := range map[board]bool{
		{DMIUUID: "4c4c", DMISerial: "7b5r"}: true,
		{DMIUUID: "4c4c"}:                    true,
		{DMIUUID: "4c4c", DMISerial: "9c1x"}: false,
		{DMISerial: "7b5r"}:                  false,
		{Serial: "a3f1"}:                     false,
		{}:                                   false,
	} {
		if isRecordedBoard(dir, node, here, log) != want || isRecordedBoard(dir, identity.NodeID{2}, here, log) {
			t.Errorf("isRecordedBoard(%+v): want %v for this node, and false for a different node", here, want)
		}
	}
}
