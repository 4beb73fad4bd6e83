package attachments

import "testing"

func TestMayOverlap(t *testing.T) {
	for other, want := range map[string]bool{
		"localhost:6638": true, "0.0.0.0:6638": true, ":6638": true, "[::]:6638": true,
		"127.0.0.1:6639": false, "192.168.1.2:6638": false, "/dev/serialspan/lock": false,
	} {
		if got := mayOverlap("127.0.0.1:6638", other); got != want {
			t.Errorf("mayOverlap(127.0.0.1:6638, %s) = %v, want %v", other, got, want)
		}
	}
}
