package ordinary

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// awaitOffer waits until the agent offers a device through ESPHome, and returns its address.
func awaitOffer(t *testing.T, agent *lab.Agent, name string) (address string) {
	wait.For(t, "the offer of "+name, func() error {
		answer, err := agent.Client().ESPHome(t.Context())
		for _, d := range answer.Devices {
			if d.Device == name && d.State == client.ESPHomeOffered && !d.Hidden {
				address = fmt.Sprint("127.0.0.1:", d.Port)
				return nil
			}
		}
		return fmt.Errorf("the offers are %+v (error: %v)", answer.Devices, err)
	})
	return address
}

// esphomeProxy holds the message numbers of one of ESPHome's proxies, from its api.proto.
type esphomeProxy struct {
	subscribe, subscribed, write, data uint64
	dataField                          protowire.Number
}

var (
	serialProxy = esphomeProxy{subscribe: 144, subscribed: 147, write: 140, data: 139, dataField: 2}
	zwaveProxy  = esphomeProxy{subscribe: 129, subscribed: 151, write: 128, data: 128, dataField: 1}
)

const esphomeHello, esphomePing, esphomePong, esphomeDeviceInfo = 1, 7, 8, 9

// esphomePort is a minimal client of ESPHome's API, without encryption.
type esphomePort struct {
	net.Conn
	proxy esphomeProxy
	input *bufio.Reader
}

// newESPHomePort subscribes to the device, and waits for the response.
func newESPHomePort(conn net.Conn, isZWave bool) (*esphomePort, error) {
	p := &esphomePort{Conn: conn, proxy: serialProxy, input: bufio.NewReader(conn)}
	if isZWave {
		p.proxy = zwaveProxy
	}

	_ = conn.SetReadDeadline(time.Now().Add(programTimeout))
	for _, number := range []uint64{esphomeHello, esphomeDeviceInfo, p.proxy.subscribe} {
		_ = p.send(number, nil) // the read reports a failure
	}
	if _, err := p.await(p.proxy.subscribed); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	return p, conn.SetReadDeadline(time.Time{})
}

func (p *esphomePort) send(number uint64, body []byte) error {
	head := binary.AppendUvarint(binary.AppendUvarint([]byte{0}, uint64(len(body))), number)
	_, err := p.Conn.Write(append(head, body...))
	return err
}

// await returns the body of the next message with the given number.
func (p *esphomePort) await(wanted uint64) ([]byte, error) {
	for {
		var head [3]uint64 // zero, the length and the number
		for i := range head {
			var err error
			if head[i], err = binary.ReadUvarint(p.input); err != nil {
				return nil, err
			}
		}

		body := make([]byte, uint16(head[1]))
		if _, err := io.ReadFull(p.input, body); err != nil || head[2] == wanted {
			return body, err
		}
		if head[2] == esphomePing {
			_ = p.send(esphomePong, nil) // the next read reports a failure
		}
	}
}

func (p *esphomePort) Write(b []byte) (int, error) {
	body := protowire.AppendBytes(protowire.AppendTag(nil, p.proxy.dataField, protowire.BytesType), b)
	return len(b), p.send(p.proxy.write, body)
}

// Read returns the data of one message, which must fit into b.
func (p *esphomePort) Read(b []byte) (int, error) {
	body, err := p.await(p.proxy.data)
	for err == nil && len(body) > 0 {
		field, _, size := protowire.ConsumeField(body)
		if size < 0 {
			return 0, protowire.ParseError(size)
		}

		if field == p.proxy.dataField {
			data, _ := protowire.ConsumeBytes(body[protowire.SizeTag(field):])
			return copy(b, data), nil
		}
		body = body[size:]
	}
	return 0, err
}
