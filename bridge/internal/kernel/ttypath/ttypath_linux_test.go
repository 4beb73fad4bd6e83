package ttypath_test

import (
	"errors"
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/ttypath"
)

func TestCacheKeepsWhatItHasRead(t *testing.T) {
	dir := t.TempDir()
	one, two, other, missing := dir+"/one", dir+"/two", dir+"/other", dir+"/missing"
	if err := errors.Join(os.Symlink("/dev/null", one), os.Symlink("/dev/null", two), os.Symlink("/dev/zero", other)); err != nil {
		t.Fatal(err)
	}
	rows := []struct {
		a, b   string
		isSame bool
	}{
		{one, "/dev/null", true}, {"/dev/null", one, true}, {one, two, true},
		{one, other, false}, {one, missing, false}, {missing, one, false}, {missing, missing, false},
		{dir, "/", false}, {one, "", false}, {"tcp://gateway:1", one, false},
	}

	cache := ttypath.Cache{}
	for _, row := range rows {
		if have := ttypath.IsSame(row.a, row.b); have != row.isSame {
			t.Errorf("IsSame(%q, %q) = %v, want %v", row.a, row.b, have, row.isSame)
		}
		cache.Resolve(row.a)
		cache.Resolve(row.b)
	}

	if err := errors.Join(os.Remove(one), os.Rename(two, missing)); err != nil {
		t.Fatal(err)
	}
	for _, row := range rows {
		if have := cache.IsSame(row.a, row.b); have != row.isSame {
			t.Errorf("after the links have changed, Cache.IsSame(%q, %q) = %v, want %v as before", row.a, row.b, have, row.isSame)
		}
	}
	if ttypath.IsSame(one, "/dev/null") {
		t.Error("IsSame = true for a removed link, want false")
	}
}
