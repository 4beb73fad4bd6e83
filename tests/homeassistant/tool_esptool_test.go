package homeassistant

import (
	"testing"

	"github.com/serialspan/serialspan/tests/internal/esp32"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// TestToolEsptool plays the recipe with the real esptool. The control has a cable, and esptool's own resets.
func TestToolEsptool(t *testing.T) {
	t.Parallel()
	esptool := toolEnvironment.program(t, "esptool")

	t.Run("serialspan", func(t *testing.T) {
		esp32.PlayRecipe(t, recipe.New(t, manual.RecipeSections(t)["Flashing an ESP32"]), "'"+esptool+"'")
	})
	t.Run("cable", func(t *testing.T) {
		port := esp32.NewBoard(t)
		flashing := lab.RunWithUARTs(t, isolatedHost(t), []*lab.UART{port},
			esptool, "--port", port.Path, "--baud", "460800", "write-flash", "0x10000", esp32.WriteFirmware(t, t.TempDir()))
		observe.AwaitPrinted(t, "esptool", flashing.Output, "Hash of data verified.")
	})
}
