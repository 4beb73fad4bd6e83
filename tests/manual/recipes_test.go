package manual

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestRecipes follows docs/many-sites.md and each of manual.RecipeSections on fresh hosts. It compares the
// output with the page, and then uses the resulting setup. docs/development/testing.md lists what is simulated.
func TestRecipes(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "nsenter", "node", "npm", "mbpoll", "python3")
	players := map[string]func(*testing.T, *recipe.Recipe){
		"Zigbee2MQTT in Compose":                  playZigbeeCompose,
		"Z-Wave JS UI in Compose":                 playZWaveCompose,
		"Read a meter from Python":                playMeterScript,
		"A 3D printer with OctoPrint":             playPrinter,
		"Receipts and labels":                     playReceipt,
		"Protect a door controller":               playDoor,
		"A meter for two programs":                playMeter,
		"An inverter for evcc and Home Assistant": playInverter,
		"A furnace or heat pump on RS-485":        playFurnace,
		"Flashing an ESP32":                       playESP32,
		"A console with last night's log":         playConsole,
		"Several radios in one house":             playZones,
		"A device that needs DTR and RTS off":     playLinesOff,
		"A cloud server":                          playCloud,
	}
	sections := manual.RecipeSections(t)
	delete(sections, stoppedRecipe)
	delete(sections, guestRecipe)
	delete(sections, "Read a Modbus meter from Python") // TestToolPymodbusRecipe has the latest pymodbus
	if have, want := slices.Sorted(maps.Keys(sections)), slices.Sorted(maps.Keys(players)); !slices.Equal(have, want) {
		t.Fatalf("the manual has the recipes %q, and the test plays %q", have, want)
	}

	t.Run("Many sites", playManySites)
	t.Run(approvalSection, playApproval)
	for title, play := range players {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			play(t, recipe.New(t, sections[title]))
		})
	}
}

// stoppedRecipe has a separate test, because it takes over a minute.
const stoppedRecipe = "Finding out why it stopped"

// playInverter polls an inverter from two clients at once: mbpoll with the recipe's evcc settings, and pymodbus
// with its Home Assistant settings.
func playInverter(t *testing.T, r *recipe.Recipe) {
	shed, server := r.NewHost("shed").Launch(), r.NewHost("server").Launch()
	shed.Must("ip address add 192.168.1.40/32 dev lo")
	connections := serveInverter(t, shed.Namespace, "192.168.1.40:502")
	r.Run("publish")
	server.WaitDevice("inverter")
	r.Run("attach")
	r.Await("mbpoll") // retry, because mbpoll times out after one second

	var evcc struct {
		Meters []struct{ Host, Port, ID string }
	}
	var home struct {
		Modbus []struct {
			Host, Port string
			Sensors    []struct {
				Unit    string `yaml:"device_address"`
				Address string
			}
		}
	}
	r.File("yaml evcc", &evcc)
	r.File("yaml hass", &home)

	meter, hub := evcc.Meters[0], home.Modbus[0]
	for _, program := range []*lab.Process{
		lab.Run(t, server.Namespace, "/usr/bin/python3", "../clients/modbus_poll.py", "mbpoll", meter.Host+":"+meter.Port, "1000", meter.ID),
		lab.Run(t, server.Namespace, "/usr/bin/python3", "../clients/modbus_poll.py", "pymodbus", hub.Host+":"+hub.Port, hub.Sensors[0].Address, hub.Sensors[0].Unit),
	} {
		before := modbustest.CountPolls(program.Output()).Right
		wait.For(t, "five more values", func() error {
			if have := modbustest.CountPolls(program.Output()); have.Right < before+5 || have.Wrong > 0 {
				return fmt.Errorf("the program has %+v:\n%s", have, program.Output())
			}
			return nil
		})
	}

	if n := connections.Load(); n != 1 {
		t.Errorf("the inverter accepted %d connections, want 1", n)
	}
}

// serveInverter serves one Modbus TCP connection at a time, and counts them. The registers of unit 1
// hold their own address, apart from the two with SunSpec's marker.
func serveInverter(t *testing.T, host *lab.Host, address string) *atomic.Int32 {
	var listener net.Listener
	if err := host.Do(func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	}); err != nil {
		t.Fatal(err)
	}

	answer := func(request []byte) []byte {
		first, n := binary.BigEndian.Uint16(request[8:]), request[11]
		reply := append(slices.Clone(request[:5]), 3+2*n, 1, 3, 2*n)
		for register := first; register < first+uint16(n); register++ {
			if marker, ok := map[uint16]string{40000: "Su", 40001: "nS"}[register]; ok {
				reply = append(reply, marker...)
			} else {
				reply = binary.BigEndian.AppendUint16(reply, register)
			}
		}
		return reply
	}

	var connections atomic.Int32
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			connections.Add(1)
			serving.Go(func() {
				<-t.Context().Done()
				_ = conn.Close()
			})
			for request := make([]byte, 12); err == nil; {
				if _, err = io.ReadFull(conn, request); err == nil {
					_, err = conn.Write(answer(request))
				}
			}
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return &connections
}

// playConsole checks that output printed while no client is connected is still in the history after the owner
// restarts.
func playConsole(t *testing.T, r *recipe.Recipe) {
	port := lab.NewUART(t, 0, func(e lab.UARTEvent) []byte {
		if e.Line.Baud != 9600 || !strings.Contains(e.Bytes, "\r") {
			return nil
		}
		return []byte("\r\nswitch>")
	})
	shed := r.NewHost("shed")
	shed.Plug("ttyUSB0", port.Path, recipe.FTDI, "Console cable")
	shed.Launch(port)
	server := r.NewHost("server").Launch()
	r.Run("publish")

	observe.AwaitPrinted(t, "the open port", shed.Log, "port opened")
	if _, err := port.Write([]byte("port 7: link down\r\nfan 2 has failed\r\n")); err != nil {
		t.Fatal(err)
	}
	observe.AwaitPrinted(t, "the history", func() string { return shed.MustRun("history", "switch", "--text") }, "fan 2 has failed")

	shed.Stop()
	shed.Start()
	shed.WaitControl()
	server.WaitDevice("switch")
	r.Await("history")
	r.Console("switch>")
}
