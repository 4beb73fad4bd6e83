package use

import (
	"github.com/serialspan/serialspan/bridge/internal/frontend"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/use/internal/modbusclient"
	"github.com/serialspan/serialspan/registry/naming"
)

// The types with which an attachment uses a Modbus bus. The methods of the last two take Use.Modbus.
type (
	// ModbusRecord counts how the Modbus requests of an attachment end, and reports any Modbus problem.
	ModbusRecord = consumer.Record
	// ModbusCounts are the counts of a ModbusRecord.
	ModbusCounts = consumer.Counts
	// ModbusBus is the Modbus side of a use.
	ModbusBus = modbusclient.Bus
	// ModbusClient represents a Modbus TCP client.
	ModbusClient = modbusclient.TCPClient
	// ModbusConnection is a ModbusClient for a single TCP connection.
	ModbusConnection = modbusclient.TCPConnection
)

// IsModbus reports whether the owner has said that the device is a Modbus bus.
func (u *Use) IsModbus() bool { return u.Modbus.IsModbus() }

// IsModbusServer reports whether the owner has said that the device is a Modbus TCP server.
func (u *Use) IsModbusServer() bool { return u.Modbus.Requests.CurrentBus().Server }

// deadlineAdvice implements modbusclient.Config.DeadlineAdvice.
func (o *Options) deadlineAdvice(next string) string {
	switch frontend.Of(o.Kind).Deadline {
	case frontend.DeadlineInFlag:
		return next + " (for serialspan run: --answer-within)"
	case frontend.DeadlineNowhere:
		return "this kind of program cannot set answer_within, so use a PTY instead: serialspan attach " + naming.ShellWord(o.Device)
	}
	return next + " (in Go: PortOptions.AnswerWithin)"
}
