// Package modbustest connects Modbus masters and servers to agents.
package modbustest
