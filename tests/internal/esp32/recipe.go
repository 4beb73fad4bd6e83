package esp32

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/recipe"
)

const greeting = "hello from the new firmware"

// WriteFirmware writes a random image of 64 kB to firmware.bin in dir, and returns its path.
func WriteFirmware(t *testing.T, dir string) string {
	t.Helper()
	firmware, path := make([]byte, 64<<10), filepath.Join(dir, "firmware.bin")
	rand.Read(firmware)
	copy(firmware, greeting+"\r\n\x00")
	if err := os.WriteFile(path, firmware, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// PlayRecipe flashes a new board as the recipe says. esptool is the shell command that starts that program.
func PlayRecipe(t *testing.T, r *recipe.Recipe, esptool string) {
	port, shed := NewBoard(t), r.NewHost("shed")
	shed.Plug("ttyUSB0", port.Path, "10c4:ea60", "CP2102 USB to UART Bridge Controller")
	shed.Launch(port)
	server := r.NewHost("server").Launch()
	server.Install("esptool", esptool)
	WriteFirmware(t, server.Home)

	r.Run("publish")
	server.WaitDevice("esp32")
	r.Run("attach")
	r.Run("reset=bootloader")
	r.Run("esptool")
	r.Run("reset=run")
	r.Console(greeting)
}
