package configs

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"regexp"
	"strings"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// minTokenLength is the minimum length of a token, in characters. Shorter tokens could be guessed.
const minTokenLength = 16

func (c *Config) checkHTTP(p *places) {
	h := c.HTTP
	for i, proxy := range h.Proxies {
		if !isIP(proxy) {
			p.report(fmt.Sprintf("http.proxies[%d]", i), "%q is not a valid IP address", proxy).advise("use an address such as 172.30.32.2")
		}
	}

	if !h.IsOn() {
		return
	}
	if h.AdminTokenFile != "" && h.AdminTokenFile == h.TokenFile {
		p.report("http.admin_token_file", "this is the same file as http.token_file").advise("use a separate file for the admin token")
	}

	host, _, err := net.SplitHostPort(h.Listen)
	address, _ := netip.ParseAddr(host)
	switch {
	case err != nil || (host != "" && !address.IsValid()):
		p.report("http.listen", "%q is not a valid TCP address", h.Listen).advise("use \"IP:PORT\" or off")
	case !address.IsLoopback() && h.TokenFile == "" && len(h.Proxies) == 0:
		p.report("http.listen", "other hosts could read everything at %s", h.Listen).
			advise("set http.token_file too, or http.proxies if a proxy authenticates users")
	}
}

// IsOn reports whether the HTTP server is enabled.
func (h HTTP) IsOn() bool { return h.Listen != "off" }

// Token returns the token from TokenFile, or "" if TokenFile is not set. It creates the file if it doesn't exist.
func (h HTTP) Token() (string, error) { return ensureToken(h.TokenFile, readToken) }

// AdminToken is like Token for AdminTokenFile. The two tokens must differ.
func (h HTTP) AdminToken() (string, error) { return ensureToken(h.AdminTokenFile, h.readAdminToken) }

// CheckToken returns the errors of Token and AdminToken for files that exist. It creates no file.
func (h HTTP) CheckToken() error {
	if !h.IsOn() {
		return nil
	}
	return errors.Join(checkToken(h.TokenFile, readToken), checkToken(h.AdminTokenFile, h.readAdminToken))
}

func ensureToken(path string, read func(path string) (string, error)) (string, error) {
	if path == "" {
		return "", nil
	}
	token, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		token = rand.Text()
		err = identity.ReplaceFile(path, []byte(token+"\n")) // a full disk must not leave an empty file
	}
	if err != nil {
		return "", err
	}
	return token, nil
}

func checkToken(path string, read func(path string) (string, error)) error {
	if _, err := read(path); path != "" && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func readToken(path string) (string, error) {
	data, err := readBounded(path)
	token := strings.TrimSpace(string(spelling.Text(data)))
	if err == nil && spelling.HasFileMarks(token) {
		err = problem.Advise(fmt.Errorf("read token in %s: it contains a control character", path), "save the file as plain text in UTF-8")
	}
	if err == nil && len(token) < minTokenLength {
		err = problem.Advise(fmt.Errorf("read token in %s: it has %d characters", path, len(token)),
			fmt.Sprintf("use at least %d, or delete the file to get a new token", minTokenLength))
	}
	return token, err
}

// adminTokenForm matches the tokens that a browser can send in a header, and that fit into the
// serial monitor's first message.
var adminTokenForm = regexp.MustCompile(`^[ -~]{1,256}$`)

func (h HTTP) readAdminToken(path string) (string, error) {
	token, err := readToken(path)
	if err != nil {
		return "", err
	}
	if !adminTokenForm.MatchString(token) {
		return "", problem.Advise(fmt.Errorf("read token in %s: it must be one line of at most 256 ASCII characters", path),
			"correct it, or delete the file to get a new token")
	}
	if other, _ := readToken(h.TokenFile); token == other {
		return "", problem.Advise(fmt.Errorf("read token in %s: it is the same as the token in http.token_file", path), "use a different admin token")
	}
	return token, nil
}
