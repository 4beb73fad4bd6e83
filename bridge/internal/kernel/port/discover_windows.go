package port

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port/wincom"
	"github.com/serialspan/serialspan/mesh/spelling"
)

var (
	setupDiOpenDeviceInfo = windows.NewLazySystemDLL("setupapi.dll").NewProc("SetupDiOpenDeviceInfoW")

	// portClasses holds the setup classes Ports and Modem (devguid.h). Some sticks have a driver of the
	// class Modem.
	portClasses = [...]windows.GUID{
		{Data1: 0x4d36e978, Data2: 0xe325, Data3: 0x11ce, Data4: [8]byte{0xbf, 0xc1, 0x08, 0x00, 0x2b, 0xe1, 0x03, 0x18}},
		{Data1: 0x4d36e96d, Data2: 0xe325, Data3: 0x11ce, Data4: [8]byte{0xbf, 0xc1, 0x08, 0x00, 0x2b, 0xe1, 0x03, 0x18}},
	}
	// DEVPKEY_Device_Parent and DEVPKEY_Device_BusReportedDeviceDesc (devpkey.h).
	parentKey = windows.DEVPROPKEY{
		FmtID: windows.DEVPROPGUID{Data1: 0x4340a6c5, Data2: 0x93fa, Data3: 0x4706, Data4: [8]byte{0x97, 0x2c, 0x7b, 0x64, 0x80, 0x08, 0xa5, 0xa7}},
		PID:   8,
	}
	productKey = windows.DEVPROPKEY{
		FmtID: windows.DEVPROPGUID{Data1: 0x540b947e, Data2: 0x8b40, Data3: 0x45bc, Data4: [8]byte{0xa8, 0xa2, 0x6a, 0x0b, 0x89, 0x4c, 0xbd, 0xa2}},
		PID:   4,
	}
)

// List lists the COM ports of the host, sorted by name. It does not open ports or query devices, because
// Windows recorded all the facts when each device was plugged in. A port's name also serves as its path
// and as its USB port path.
func List() ([]Candidate, error) {
	above := map[string]wincom.Node{}
	ports, err := comPorts(above)
	if err != nil {
		return nil, fmt.Errorf("list serial ports: %w", err)
	}
	var found []Candidate
	for name, p := range wincom.Identify(ports, above) {
		c := Candidate{Path: name, Name: name, Driver: p.Driver, VID: p.VID, PID: p.PID, Serial: p.Serial, Interface: p.Interface, Product: p.Product}
		if c.VID != "" {
			c.PortPath = name
		}
		found = append(found, c)
	}
	slices.SortFunc(found, func(a, b Candidate) int { return compareNatural(a.Name, b.Name) })
	return found, nil
}

// comPorts returns the ports by name. A port that is not a Plug and Play device has the zero Node.
// comPorts adds the parents and grandparents of the ports to the map above.
func comPorts(above map[string]wincom.Node) (map[string]wincom.Node, error) {
	names, err := comNames()
	if err != nil || len(names) == 0 {
		return nil, err
	}

	ports, isUnplugged := map[string]wincom.Node{}, map[string]bool{}
	for _, class := range portClasses {
		err = errors.Join(err, eachDevice(&class, func(d device) {
			switch name := d.portName(); {
			case !slices.Contains(names, name):
			case windows.CM_Get_DevNode_Status(new(uint32), new(uint32), d.data.DevInst, 0) == nil:
				ports[name] = d.node()
				parent := d.other(ports[name].Parent)
				above[strings.ToUpper(parent.ID)] = parent
				above[strings.ToUpper(parent.Parent)] = d.other(parent.Parent)
			default:
				isUnplugged[name] = true
			}
		}))
	}

	for _, name := range names {
		// The name of an unplugged stick stays registered while its port is open. It must not be listed
		// as a different port.
		if _, ok := ports[name]; !ok && !isUnplugged[name] {
			ports[name] = wincom.Node{}
		}
	}
	return ports, err
}

// comNames returns the names that the drivers of serial ports have entered in the registry.
func comNames() ([]string, error) {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, `HARDWARE\DEVICEMAP\SERIALCOMM`, registry.QUERY_VALUE)
	if errors.Is(err, fs.ErrNotExist) { // Windows creates the key with the first port
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer key.Close()
	devices, err := key.ReadValueNames(0)
	var names []string
	for _, device := range devices {
		text, _, _ := key.GetStringValue(device) // empty if the port has just been removed
		if name, ok := spelling.COMPort(text); ok {
			names = append(names, name)
		}
	}
	return names, err
}

// device is an element of a SetupAPI device list.
type device struct {
	list windows.DevInfo
	data *windows.DevInfoData
}

// eachDevice visits the devices of a class, including unplugged ones.
func eachDevice(class *windows.GUID, visit func(device)) error {
	list, err := windows.SetupDiGetClassDevsEx(class, "", 0, 0, 0, "")
	if err != nil {
		return err
	}
	defer list.Close()
	for i := 0; ; i++ {
		data, err := list.EnumDeviceInfo(i)
		if errors.Is(err, windows.ERROR_NO_MORE_ITEMS) {
			return nil
		} else if err != nil {
			return err
		}
		visit(device{list, data})
	}
}

// node returns the properties of the device. Missing properties are empty.
func (d device) node() wincom.Node {
	text := func(value any, _ error) string {
		s, _ := value.(string)
		return s
	}
	return wincom.Node{
		ID:      text(d.list.DeviceInstanceID(d.data)),
		Parent:  text(windows.SetupDiGetDeviceProperty(d.list, d.data, &parentKey)),
		Product: text(windows.SetupDiGetDeviceProperty(d.list, d.data, &productKey)),
		Driver:  text(d.list.DeviceRegistryProperty(d.data, windows.SPDRP_SERVICE)),
	}
}

// other returns the device with the given instance ID, or the zero Node if there is none.
func (d device) other(id string) wincom.Node {
	name, err := windows.UTF16PtrFromString(id)
	if err != nil || id == "" {
		return wincom.Node{}
	}
	list, err := windows.SetupDiCreateDeviceInfoListEx(nil, 0, "") // d.list accepts only devices of its own class
	if err != nil {
		return wincom.Node{}
	}
	defer list.Close()
	data := *d.data // copied for its size field, which the call checks
	if ok, _, _ := setupDiOpenDeviceInfo.Call(uintptr(list), uintptr(unsafe.Pointer(name)), 0, 0, uintptr(unsafe.Pointer(&data))); ok == 0 {
		return wincom.Node{}
	}
	return device{list, &data}.node()
}

// portName returns the name of the device's COM port, or "" if it has none.
func (d device) portName() string {
	h, err := d.list.OpenDevRegKey(d.data, windows.DICS_FLAG_GLOBAL, 0, windows.DIREG_DEV, windows.KEY_QUERY_VALUE)
	if err != nil {
		return ""
	}
	defer registry.Key(h).Close()
	name, _, _ := registry.Key(h).GetStringValue("PortName")
	return strings.ToUpper(name)
}

// Exists reports whether the host has the port now. os.Stat would open it, which can reset a board.
func Exists(path string) bool {
	names, _ := comNames() // List reports the error
	return slices.Contains(names, path)
}

// Look checks that a port exists. Nothing more can be checked without opening it.
func Look(path string) error {
	if !Exists(path) {
		return fmt.Errorf("open port %q: %w", path, fs.ErrNotExist)
	}
	return nil
}

// WhyUsersUnseen returns why Look misses a program that has a port open.
func WhyUsersUnseen() string { return "Windows only reports that to a program that opens the port" }
