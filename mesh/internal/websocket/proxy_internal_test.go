package websocket

import (
	"strings"
	"testing"
)

func TestBrokenProxyPassword(t *testing.T) {
	for proxy, want := range map[string]bool{
		"": false, "proxy.test:3128": false, "http://proxy.test:3128/": false, "http://ann:secret@proxy.test:3128": false,
		"http://ann:se%23cret@proxy.test/": false, "ann:se@cret@proxy.test": false,
		"http://ann:se#cret@proxy.test": true, "http://ann:12/cret@proxy.test": true, "http://ann:se%cret@proxy.test": true, "ann:se?cret@proxy.test": true,
	} {
		t.Setenv("https_proxy", "")
		t.Setenv("HTTPS_PROXY", proxy)
		if have := hasBrokenProxy("wss://hub.test"); have != want {
			t.Errorf("hasBrokenProxy with %q = %v, want %v", proxy, have, want)
		}
	}
	if text := explain("wss://hub.test", errProxyPassword).Error(); !strings.Contains(text, "; encode those characters as %23") {
		t.Errorf("the error is %q, want advice to percent-encode the password", text)
	}
}
