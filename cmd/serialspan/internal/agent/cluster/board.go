package cluster

import (
	"cmp"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/identity"
)

// boardFile records the board on which the identity was first used.
const boardFile = "board.json"

// boardVersion is the version of boardFile. A file with a later version is ignored.
const boardVersion = 1

type savedBoard struct {
	Version int             `json:"version"`
	NodeID  identity.NodeID `json:"node_id"`
	board
}

// board holds the serial numbers that the firmware reports for a host's main board. An empty field is unknown.
// MAC addresses are not used, because network adapters get replaced, and many choose a random address.
type board struct {
	Serial    string `json:"serial,omitempty"` // serial number of the system on a chip
	DMIUUID   string `json:"dmi_uuid,omitempty"`
	DMISerial string `json:"dmi_serial,omitempty"`
}

// readBoard reads the board's numbers from sysfs and procfs below root. If root is nil, it uses the host's file
// system. Numbers may be missing: only the root user may read the DMI numbers, and containers hide the device
// tree.
func readBoard(root fs.FS) board {
	root = cmp.Or(root, os.DirFS("/"))
	read := func(path string) string {
		data, _ := fs.ReadFile(root, path) // unreadable means unknown
		return string(data)
	}
	inCPUInfo := ""
	for line := range strings.Lines(read("proc/cpuinfo")) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == "Serial" {
			inCPUInfo = value
		}
	}
	return board{
		Serial:    cmp.Or(boardNumber(read("sys/firmware/devicetree/base/serial-number")), boardNumber(inCPUInfo)),
		DMIUUID:   boardNumber(read("sys/class/dmi/id/product_uuid")),
		DMISerial: boardNumber(read("sys/class/dmi/id/board_serial")),
	}
}

// placeholders are numbers that some firmware reports for all of its boards, in the form that boardNumber
// returns. The first two are the same UUID in both byte orders.
var placeholders = []string{
	"3000200040005000006000700080009", "20003000400050006000700080009",
	"123456781234567890abcddeefaabbcc",
}

// boardNumber returns the letters and digits of a number, in lower case and without leading zeros.
// It returns "" for a placeholder: words such as "To be filled by O.E.M.", a number of two different
// characters at most, or digits that count up.
func boardNumber(text string) string {
	number := strings.TrimLeft(strings.Map(func(c rune) rune {
		isLetter := 'a' <= c && c <= 'z'
		isDigit := '0' <= c && c <= '9'
		if isLetter || isDigit {
			return c
		}
		return -1
	}, strings.ToLower(text)), "0")
	characters := []byte(number)
	slices.Sort(characters)
	isWords := !strings.ContainsAny(number, "0123456789") && strings.Trim(number, "abcdef") != ""
	isSequence := strings.Contains("12345678901234567890 123456789abcdef0123456789abcdef", number)
	hasFewCharacters := len(slices.Compact(characters)) <= 2
	isPlaceholder := hasFewCharacters || isWords || isSequence || slices.Contains(placeholders, number)
	if isPlaceholder || len(number) > 64 {
		return ""
	}
	return number
}

// compare reports whether two boards are the same. It compares the first number that is known for both. If there
// is no such number, known is false.
func (b board) compare(other board) (same, known bool) {
	agree := b.agreement(other)
	return len(agree) > 0 && agree[0], len(agree) > 0
}

// agreement compares each number that is known for both boards. It returns true for each equal pair, and false
// for each different one.
func (b board) agreement(other board) (agree []bool) {
	for _, pair := range [][2]string{{b.Serial, other.Serial}, {b.DMIUUID, other.DMIUUID}, {b.DMISerial, other.DMISerial}} {
		if pair[0] != "" && pair[1] != "" {
			agree = append(agree, pair[0] == pair[1])
		}
	}
	return agree
}

// isRecordedBoard reports whether here is certainly the board that the state directory dir has recorded for a
// host. All numbers must agree, because some firmware gives one UUID to many boards. DMI's serial number alone
// is not enough, because it is free text, with more placeholders than boardNumber knows.
func isRecordedBoard(dir string, node identity.NodeID, here board, log *slog.Logger) bool {
	recorded := openBoardFile(dir, log).Get()
	_, known := recorded.compare(board{Serial: here.Serial, DMIUUID: here.DMIUUID})
	isValidRecord := recorded.Version <= boardVersion && recorded.NodeID == node
	allAgree := !slices.Contains(recorded.agreement(here), false)
	return isValidRecord && known && allAgree
}

func openBoardFile(dir string, log *slog.Logger) *state.File[savedBoard] {
	return state.Open[savedBoard](dir, boardFile, "this host can't tell whether its disk comes from another board", log)
}

// BoardRecord records the board on which a host's identity was first used. A cloned disk has the same
// machine-id, so only the board distinguishes the clone from the original. It is safe for concurrent use.
type BoardRecord struct {
	file    *state.File[savedBoard]
	here    savedBoard  // describes the board that the agent is running on
	isOther atomic.Bool // the agent is running on a different board than the recorded one
}

// openBoardRecord compares this host's board with the board that the state directory dir records for node. If no
// board is recorded for node, it records this one.
func openBoardRecord(dir string, node identity.NodeID, numbers board, log *slog.Logger) *BoardRecord {
	here := savedBoard{Version: boardVersion, NodeID: node, board: numbers}
	r := &BoardRecord{here: here, file: openBoardFile(dir, log)}
	r.file.Set(func(recorded savedBoard) (savedBoard, bool) {
		switch {
		case recorded.Version > boardVersion || here.board == board{}:
			return recorded, false
		case recorded.NodeID != here.NodeID || recorded.board == board{}:
			return here, true
		}
		same, known := recorded.compare(here.board)
		r.isOther.Store(known && !same)
		return recorded, false
	})
	r.file.Flush() // write now, because a failed start does not close the files
	if r.isOther.Load() {
		log.Warn("state directory comes from another board, so only known sticks with unique serial numbers are published", "path", dir)
	}
	return r
}

// IsOther reports whether this host's board is certainly not the recorded one.
func (r *BoardRecord) IsOther() bool { return r.isOther.Load() }

// accept replaces the recorded board with this host's board.
func (r *BoardRecord) accept() {
	_ = r.file.Put(r.here) // the status reports a failure, and the write is tried again
	r.isOther.Store(false)
}
