package serialdevice

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// Attachment returns the settings that a pod's PTY and the Service's port have in common. The caller must
// add the endpoint, such as a PTY or a TCP address.
func (d SerialDevice) Attachment() (client.AttachmentSpec, error) {
	a := client.AttachmentSpec{Device: d.Name, Assist: client.Assist(d.Spec.Assist)}
	if err := a.AnswerWithin.UnmarshalText([]byte(d.Spec.AnswerWithin)); err != nil {
		return a, fmt.Errorf("spec.answer_within of SerialDevice %s: %w", d.Name, err)
	}
	return a, nil
}

// Listeners returns the attachments behind the Service: one for raw bytes and, if the device is a Modbus
// bus, one for Modbus TCP. It fails if the keys of Spec contradict each other.
func (d SerialDevice) Listeners() ([]client.AttachmentSpec, error) {
	raw, err := d.Attachment()
	if err != nil {
		return nil, err
	}
	raw.TCP, raw.Expose, raw.Busy = listenAddress(d.Status.Port), true, profile.Busy(d.Spec.Busy)
	if mistakes := raw.Check(); len(mistakes) > 0 {
		return nil, fmt.Errorf("spec.%s of SerialDevice %s: %w", mistakes[0].Key, d.Name, mistakes[0])
	}
	if d.Status.ModbusPort == 0 {
		return []client.AttachmentSpec{raw}, nil
	}
	modbus := client.AttachmentSpec{Device: d.Name, Modbus: listenAddress(d.Status.ModbusPort), Expose: true, AnswerWithin: raw.AnswerWithin}
	return []client.AttachmentSpec{raw, modbus}, nil
}

func listenAddress(port int32) string { return fmt.Sprintf("[::]:%d", port) }

// Fetch reads a SerialDevice directly from the API server. A Store, in contrast, may be out of date, by as
// much as a minute after an outage of the API server. If the object does not exist, only the name is set
// in the result.
func Fetch(ctx context.Context, api dynamic.Interface, name string) (SerialDevice, error) {
	// The plugin has permission to list, but not to get.
	found, err := api.Resource(Resource).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name})
	if err != nil {
		return SerialDevice{}, fmt.Errorf("read SerialDevice %s: %w; check the API server and the ClusterRole serialspan-plugin", name, err)
	}
	for _, object := range found.Items {
		if object.GetName() == name {
			return read(&object)
		}
	}
	return SerialDevice{ObjectMeta: metav1.ObjectMeta{Name: name}}, nil
}
