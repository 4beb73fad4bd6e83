package configs_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
)

func TestEmptySecretVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{configs.SecretVariable, configs.SecretFileVariable, configs.FileVariable} {
		t.Setenv(name, "")
	}
	if _, err := configs.Find(""); err == nil {
		return // this machine has a configuration file, which makes the variable irrelevant
	}
	_, err := configs.Load("")
	if !errors.Is(err, configs.ErrNoConfig) || !strings.Contains(err.Error(), "$SERIALSPAN_SECRET is set but empty") {
		t.Errorf("the error is %v, want one that names the empty variable", err)
	}
}
