package homeassistant

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// TestToolSilabsFlasher runs the manual's command for a firmware update. The control runs the flasher on a cable.
func TestToolSilabsFlasher(t *testing.T) {
	t.Parallel()
	flasher := toolEnvironment.program(t, "universal-silabs-flasher")
	const page = "docs/zigbee.md"

	t.Run("serialspan", func(t *testing.T) {
		t.Parallel()
		shed, server := newToolHosts(t)
		stick := newHungZBT2(t)
		shed.Plug("ttyACM0", stick.port.Path, "303a:831a", "ZBT-2")
		shed.Launch(stick.port).MustRun("publish", "ttyACM0", "--name", "garage-zigbee")
		server.Launch().WaitDevice("garage-zigbee")
		server.Install("universal-silabs-flasher", "'"+flasher+"'")
		image := writeGBL(t, server.Home)

		command := quote(t, page, `(?m)^(serialspan run .* universal-silabs-flasher .*)`)
		if out, err := server.Recipe.Shells["server"](command).CombinedOutput(); err != nil {
			t.Fatalf("run %s: %v\n%s", command, err, out)
		}
		stick.wantImage(t, image)
	})

	t.Run("cable", func(t *testing.T) {
		t.Parallel()
		stick, dir := newHungZBT2(t), t.TempDir()
		image := writeGBL(t, dir)

		script := `cd "$1"; "$0" --device "$2" ` + quote(t, page, `universal-silabs-flasher --device \{\} (.*)`) + `; echo "exit status $?"`
		flashing := lab.RunWithUARTs(t, isolatedHost(t), []*lab.UART{stick.port}, "sh", "-c", script, flasher, dir, stick.port.Path)
		observe.AwaitPrinted(t, "the flasher", flashing.Output, "exit status 0")
		stick.wantImage(t, image)
	})
}

// writeGBL writes a firmware file in Silicon Labs' GBL format to zbt2.gbl in dir, and returns its content.
func writeGBL(t *testing.T, dir string) (image []byte) {
	const header, program, end = 0x03a617eb, 0xfd0303fd, 0xfc0404fc
	beginTag := func(id, size uint32) {
		image = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(image, id), size)
	}
	code := make([]byte, 16<<10)
	rand.Read(code)

	beginTag(header, 8)
	image = append(image, 0, 0, 0, 3, 0, 0, 0, 0) // version 3, neither signed nor encrypted
	beginTag(program, uint32(len(code)))
	image = append(image, code...)
	beginTag(end, 4)
	image = binary.LittleEndian.AppendUint32(image, crc32.ChecksumIEEE(image))

	if err := os.WriteFile(filepath.Join(dir, "zbt2.gbl"), image, 0o644); err != nil {
		t.Fatal(err)
	}
	return image
}

// hungZBT2 simulates a Connect ZBT-2 whose firmware does not respond. The only way into its Gecko bootloader is to
// set 150, 300 and 1200 baud in turn, and then to send "BZ".
type hungZBT2 struct {
	port *lab.UART

	mu                          sync.Mutex
	rates                       []uint32 // each baud rate so far, without repetitions
	isInBootloader, isUploading bool
	input                       []byte // an incomplete command or XMODEM block
	image                       []byte
}

func newHungZBT2(t *testing.T) *hungZBT2 {
	s := &hungZBT2{}
	s.port = lab.NewUART(t, 0, s.see)
	s.port.RoundBy(func(baud uint32) uint32 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.rates = slices.Compact(append(s.rates, baud))
		return baud
	})
	return s
}

func (s *hungZBT2) see(e lab.UARTEvent) (response []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isInCommandMode := slices.Equal(s.rates[max(0, len(s.rates)-3):], []uint32{150, 300, 1200})
	for _, b := range []byte(e.Bytes) {
		switch {
		case isInCommandMode:
			if s.input = append(s.input, b); bytes.HasSuffix(s.input, []byte("BZ")) {
				s.isInBootloader, s.input = true, nil
			}
		case !s.isInBootloader || e.Line.Baud != 115200:
		case s.isUploading:
			response = append(response, s.upload(b)...)
		default:
			response = append(response, s.choose(b)...)
		}
	}
	return response
}

const geckoMenu = "\r\nGecko Bootloader v2.04.02\r\n1. upload gbl\r\n2. run\r\n3. ebl info\r\nBL > "

// choose handles a key in the bootloader's menu.
func (s *hungZBT2) choose(key byte) (response string) {
	switch key {
	case '1':
		s.isUploading, s.image = true, nil
		return "\r\nbegin upload\r\nC"
	case '2':
		s.isInBootloader = false
	case '3':
		return geckoMenu
	}
	return ""
}

// upload handles a byte of an XMODEM transfer.
func (s *hungZBT2) upload(b byte) (response string) {
	const endOfTransfer, ack = 0x04, "\x06"
	const headerSize, dataSize, crcSize = 3, 128, 2
	if len(s.input) == 0 && b == endOfTransfer {
		s.isUploading = false
		return ack + "\r\nSerial upload complete\r\n" + geckoMenu
	}
	if s.input = append(s.input, b); len(s.input) < headerSize+dataSize+crcSize {
		return ""
	}
	s.image, s.input = append(s.image, s.input[headerSize:][:dataSize]...), nil
	return ack
}

// wantImage checks that the stick has received an image, apart from padding, and has left its bootloader.
func (s *hungZBT2) wantImage(t *testing.T, image []byte) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !bytes.HasPrefix(s.image, image) {
		t.Errorf("the stick has received %d bytes that differ from the image of %d bytes", len(s.image), len(image))
	}
	if s.isInBootloader {
		t.Error("the stick is still in its bootloader")
	}
}
