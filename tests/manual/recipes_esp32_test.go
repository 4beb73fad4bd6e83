package manual

import (
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/esp32"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// playESP32 flashes a simulated board with a stand-in for esptool. TestToolEsptool uses the real one.
func playESP32(t *testing.T, r *recipe.Recipe) {
	esp32.PlayRecipe(t, r, "/usr/bin/python3 '"+filepath.Join(lab.Root(t), "tests/clients/esp_flash.py")+"'")
}
