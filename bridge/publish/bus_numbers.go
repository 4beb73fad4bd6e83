package publish

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
)

// USBBus is a USB root hub with the bus number that port paths such as "1-4.2" use for it.
type USBBus = port.Bus

// busNumbers keeps port paths stable across boots. Linux numbers USB buses in probe order, which can
// change, so each root hub keeps the number that it had first. It is safe for concurrent use.
type busNumbers struct {
	present func() []USBBus // lists the present hubs, with the kernel's numbers
	save    func([]USBBus)

	mu    sync.Mutex
	known []USBBus // all hubs seen so far, with their stable numbers, oldest first
}

// busMap translates bus numbers.
type busMap map[int]int

// translate replaces the bus number of a port path. For an unknown bus it returns the path and false.
func (m busMap) translate(portPath string) (string, bool) {
	bus, ports, _ := strings.Cut(portPath, "-")
	number, _ := strconv.Atoi(bus)
	if m[number] == 0 {
		return portPath, false
	}
	return strconv.Itoa(m[number]) + "-" + ports, true
}

// current returns the translations between the kernel's numbers and the stable ones, for the present hubs.
//
// A new hub keeps the kernel's number, unless a present hub already has that stable number. This lets
// names survive when a controller gets a new address. If two hubs with the same stable number are later
// present together, the older hub keeps the number.
func (b *busNumbers) current() (toStable, toKernel busMap) {
	b.mu.Lock()
	defer b.mu.Unlock()

	present := b.present()
	toStable = busMap{}
	toKernel = busMap{}
	var known []USBBus
	for _, old := range b.known {
		at := slices.IndexFunc(present, func(hub USBBus) bool {
			return hub.Controller == old.Controller && hub.Version == old.Version && toStable[hub.Number] == 0
		})
		if at >= 0 {
			if old.Number <= 0 || toKernel[old.Number] != 0 {
				continue // the next loop treats it as a new hub and assigns a number
			}
			toStable[present[at].Number] = old.Number
			toKernel[old.Number] = present[at].Number
		}
		known = append(known, old)
	}

	for _, hub := range present {
		kernel := hub.Number
		if toStable[kernel] != 0 {
			continue
		}
		if toKernel[kernel] != 0 {
			hub.Number = unusedBusNumber(slices.Concat(known, present))
		}
		toStable[kernel] = hub.Number
		toKernel[hub.Number] = kernel
		known = append(known, hub)
	}

	if !slices.Equal(known, b.known) {
		b.known = known
		b.save(slices.Clone(known))
	}
	return toStable, toKernel
}

// unusedBusNumber returns the lowest number that none of the buses has.
func unusedBusNumber(buses []USBBus) int {
	number := 1
	for slices.ContainsFunc(buses, func(b USBBus) bool { return b.Number == number }) {
		number++
	}
	return number
}
