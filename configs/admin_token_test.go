package configs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
)

func TestAdminToken(t *testing.T) {
	if token, err := configs.Default().HTTP.AdminToken(); token != "" || err != nil {
		t.Errorf("default AdminToken = %q, %v; want no token and no error", token, err)
	}

	h := configs.HTTP{TokenFile: filepath.Join(t.TempDir(), "http.token"), AdminTokenFile: filepath.Join(t.TempDir(), "admin.token")}
	if err := h.CheckToken(); err != nil {
		t.Errorf("CheckToken failed before the files exist: %v", err)
	}

	metrics, err := h.Token()
	if err != nil {
		t.Fatal(err)
	}
	created, err := h.AdminToken()
	if err != nil || len(created) < 16 || created == metrics {
		t.Fatalf("AdminToken = %q, %v; want at least 16 characters, different from the metrics token", created, err)
	}
	if info, err := os.Stat(h.AdminTokenFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat admin token file: got %v, %v; want mode 0600", info, err)
	}
	if again, err := h.AdminToken(); err != nil || again != created {
		t.Errorf("second AdminToken call = %q, %v; want %q", again, err, created)
	}

	for _, bad := range []string{"", "0123456789abcde", metrics, created + "\n" + created, created + "ü", strings.Repeat("x", 257)} {
		if err := os.WriteFile(h.AdminTokenFile, []byte(bad+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		token, err := h.AdminToken()
		if token != "" || err == nil || h.CheckToken() == nil {
			t.Fatalf("invalid token %q: AdminToken = %q, %v; want both AdminToken and CheckToken to fail", bad, token, err)
		}
		if bad != "" && strings.Contains(err.Error(), bad) {
			t.Errorf("the error reveals the token: %v", err)
		}
	}
}
