package setup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/hostnet"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// SecretVariable is the name of the environment variable from which "join" reads the cluster secret.
	SecretVariable = configs.SecretVariable
	// requestTimeout limits a request to the inviting member, a DNS lookup, or a request to the local agent.
	requestTimeout = 8 * time.Second
)

// JoinConfig holds the options for Join.
type JoinConfig struct {
	Config
	SecretFrom string // path of a file with the cluster secret; if empty, Join uses the environment or prompts
	Via        string // optional HOST[:PORT] or WebSocket URL of the inviting member
	Leave      bool   // leave the current cluster without asking
	Named      bool   // the user set Name explicitly
	HasTarget  bool   // the user gave an invitation or an address, even an empty one
}

// joining holds the state of one run of "join".
type joining struct {
	*setup
	secretFrom  string // --secret-file
	viaURL      string // --via, if it is a URL
	viaHost     string // --via as HOST:PORT, if it is not a URL
	leave       bool   // --leave
	hasNameFlag bool   // --name was given
	isInvited   bool   // the secret came from an invitation
}

// Join adds this host to a cluster. to is an invitation token or the address of a member. If it is
// empty, Join asks for a token. With a secret file, however, it then waits for a member to contact this host.
func Join(ctx context.Context, to string, config JoinConfig) error {
	j := joining{setup: &setup{Config: config.Config}, secretFrom: config.SecretFrom, leave: config.Leave, hasNameFlag: config.Named}
	if err := j.join(ctx, to, config); err != nil {
		return err
	}
	j.finish(ctx)
	return nil
}

func (j *joining) join(ctx context.Context, to string, config JoinConfig) error {
	if err := j.check("join"); err != nil {
		return err
	}

	hasOnlySecret := !config.HasTarget && config.SecretFrom != "" && config.Via == ""
	if to == "" && !hasOnlySecret {
		var err error
		if to, err = terminal.Ask(ctx, j.In, j.Err, "paste the invitation that \"serialspan invite\" printed on a host in the cluster: "); err != nil {
			return fmt.Errorf("read invitation: %w", err)
		}
		if to == "" {
			return wrongUsage("join: no invitation; run \"serialspan invite\" on a host in the cluster, and paste its output here")
		}
	}

	to, via := cutVia(to) // the user may have pasted the whole command at the prompt
	if err := j.setVia(cmp.Or(via, config.Via)); err != nil {
		return err
	}

	// Check this before the invitation is used up. If the file is invalid, joinWithExistingConfig reports the
	// error.
	if existing, err := configs.Load(j.configFile()); err == nil {
		if err := RefuseEmptied(ctx, "join", existing); err != nil {
			return err
		}
	}

	secret, address, err := j.secretAndAddress(ctx, to)
	if err != nil {
		return err
	}
	if mesh.IsURL(address) && os.Getenv("HTTPS_PROXY")+os.Getenv("https_proxy") != "" {
		j.Note("the agent needs HTTPS_PROXY too; if it runs as a service, set the variable there")
		if os.Getenv("SSL_CERT_FILE") != "" {
			j.Note("if the proxy's certificate needs SSL_CERT_FILE, set that there too")
		}
	}

	if _, err := os.Lstat(j.configFile()); err == nil {
		return j.joinWithExistingConfig(ctx, secret, address)
	}

	var addresses []string
	if address != "" {
		addresses = []string{address}
	}
	if err := j.write(secret, addresses); err != nil {
		return err
	}
	j.removeResponseFile()

	fmt.Fprintf(j.Out, `this host joined the cluster as %q
  configuration  %s
  secret         %s (%s)
`, j.Name, naming.Printable(j.configFile()), naming.Printable(j.secretFile()), secret.Fingerprint())
	if err := j.run(ctx, readyAfterJoin(address)); err != nil {
		return err
	}

	j.mentionWebUI()
	j.mentionFirstContact(address)
	return nil
}

// mentionFirstContact says how a member finds this host, if join was given no address.
func (j *joining) mentionFirstContact(address string) {
	if address != "" {
		return
	}
	fmt.Fprintf(j.Out, "\nto connect this host, allow incoming UDP port %d in its firewalls, and run this on a member:\n\n"+
		"  sudo serialspan join %s\n", j.listenPort(), naming.ShellWord(j.ownAddress()))
}

// listenPort returns the UDP port of this host's agent.
func (j *joining) listenPort() uint16 {
	config, _ := configs.Load(j.configFile()) // after an error, the default applies
	_, text, _ := net.SplitHostPort(config.Mesh.Listen)
	port, _ := strconv.ParseUint(text, 10, 16)
	return cmp.Or(uint16(port), configs.DefaultPort)
}

// ownAddress returns this host's public address as an argument for join, or a placeholder if it is not known.
func (j *joining) ownAddress() string {
	host := "PUBLIC_ADDRESS_OF_THIS_HOST"
	if own := publicAddress(hostnet.Addresses()); own.IsValid() {
		host = own.String()
	}
	if port := j.listenPort(); port != configs.DefaultPort {
		return fmt.Sprintf("%s:%d", host, port)
	}
	return host
}

// cutVia splits a pasted join command into the value of --via, and the text before it.
func cutVia(command string) (before, via string) {
	before, via, _ = strings.Cut(strings.Replace(command, " --via=", " --via ", 1), " --via ")
	via, _, _ = strings.Cut(strings.TrimSpace(via), " ")
	return before, strings.Trim(via, "'\"")
}

// setVia validates the value of --via, and stores it in viaURL or viaHost.
func (j *joining) setVia(via string) error {
	if via == "" {
		return nil
	}
	address, err := configs.JoinAddress(via)
	switch {
	case err != nil:
		return wrongUsage("join: --via needs HOST[:PORT] or wss://HOST[:PORT]/PATH: %v", err)
	case mesh.IsURL(address):
		j.viaURL = address
	default:
		j.viaHost = address
	}
	return nil
}

// secretAndAddress returns the cluster secret and the address of a member. to is an invitation token, a
// member's address, or empty. The secret is zero if this host keeps its secret and only adds a join address.
func (j *joining) secretAndAddress(ctx context.Context, to string) (secret identity.Secret, address string, err error) {
	if to == "" {
		secret, err = j.readSecret(ctx)
		return secret, "", err
	}

	i, err := identity.ParseInvitation(to)
	if whole, cutErr := identity.ParseInvitation("ssi1" + to); cutErr == nil {
		// The user copied the invitation without its prefix.
		i, err = whole, nil
		to = "ssi1" + to
	}

	switch {
	case err == nil && hasExtraLetter(to):
		return secret, "", wrongUsage("read invitation: %v: it has an extra character; copy the whole invitation again", identity.ErrInvitation)
	case err == nil:
		j.isInvited = true
		return j.exchangeOnce(ctx, i)
	case strings.Contains(strings.ToLower(to), "ssi1"):
		return secret, "", wrongUsage("%v; copy the whole invitation again", err)
	case strings.Contains(strings.ToLower(to), "ssp1"):
		return secret, "", wrongUsage("join: this is the cluster secret, not an invitation. " +
			"Run \"serialspan join HOST\" and paste the secret when prompted, because other users can see the command line")
	case errors.Is(err, identity.ErrLater): // check this last: a secret can contain "ssi2" by chance
		return secret, "", wrongUsage("%v", err)
	}

	if j.viaURL != "" || j.viaHost != "" {
		return secret, "", wrongUsage("join: --via requires an invitation; with the cluster secret, run \"serialspan join HOST\" or \"serialspan join URL\"")
	}
	if strings.ContainsAny(to, " \t") {
		return secret, "", wrongUsage("join %q: this is neither an invitation nor a member's HOST[:PORT]", to)
	}
	if address, err = configs.JoinAddress(to); err != nil {
		return secret, "", wrongUsage("%v", err)
	}

	host, _, _ := mesh.SplitAddress(address)
	if ip, err := netip.ParseAddr(host); err == nil && isInOtherPrivateNetwork(ip, hostnet.Addresses()) {
		j.Note("%s is on a different private network. If this host can't reach it, use that host's cloud, port forward or VPN address", ip)
	}

	if j.hasSecret() && j.secretFrom == "" && os.Getenv(SecretVariable) == "" {
		return secret, address, nil
	}
	if j.secretFrom == "" && terminal.Is(j.In) {
		j.Note("%q is a host address, not an invitation. To join through it, run \"sudo serialspan secret show\" on any member "+
			"and paste the secret here. If this host can reach a member, it is simpler to run \"serialspan invite\" there", to)
	}
	secret, err = j.readSecret(ctx)
	return secret, address, err
}

// hasSecret reports whether this host has a configuration and its secret file. It also does if the configuration is
// invalid, so that the user sees that error before any prompt.
func (j *joining) hasSecret() bool {
	if _, err := os.Lstat(j.configFile()); err != nil {
		return false
	}
	config, err := configs.Load(j.configFile())
	if err != nil {
		return true
	}
	_, err = os.Stat(config.Cluster.SecretFile)
	return !errors.Is(err, fs.ErrNotExist)
}

// hasExtraLetter reports whether a letter or a digit follows the invitation in text, with no space
// between them. identity.ParseInvitation ignores all that follows.
func hasExtraLetter(text string) bool {
	for at, next := range text {
		if _, err := identity.ParseInvitation(text[:at]); err == nil {
			return unicode.IsLetter(next) || unicode.IsDigit(next)
		}
	}
	return false
}

// exchange sends the invitation to the member that created it. It returns the cluster secret and that member's
// address.
func (j *joining) exchange(ctx context.Context, i identity.Invitation) (identity.Secret, string, error) {
	fail := func(err error) (identity.Secret, string, error) { return identity.Secret{}, "", err }
	if j.viaHost != "" {
		// Use only the --via address, not the token's addresses. A response then proves that the address works
		// before it is stored.
		addrs, err := resolve(ctx, j.viaHost)
		if err != nil {
			return fail(client.Errorf(client.Away, "check the name, or use an IP address; the invitation is still unused", "join: --via: %v", err))
		}
		i.Addrs = addrs
	}

	socket, err := mesh.ListenUDP(":0")
	if err != nil {
		return fail(err)
	}
	defer socket.Close()

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	secret, address, err := j.requestSecret(ctx, socket, i)
	if _, statErr := os.Lstat(j.configFile()); errors.Is(err, mesh.ErrInvitationUsed) && statErr == nil {
		return fail(client.Errorf(client.Refused, "if it is the wrong cluster, create a new invitation",
			"join: the invitation has already been used, and this host is in a cluster: see \"serialspan status\""))
	}
	return secret, address, err
}

// requestSecret sends the invitation over UDP. If --via is a URL, it also sends it through a WebSocket.
func (j *joining) requestSecret(ctx context.Context, socket mesh.Socket, i identity.Invitation) (secret identity.Secret, address string, err error) {
	if j.viaURL == "" {
		secret, from, err := mesh.AskSecret(ctx, socket, i, j.Name)
		if err != nil && !mesh.IsRefusal(err) {
			err = j.unreachable(i.Addrs, err)
		}
		return secret, cmp.Or(j.viaHost, from.String()), err
	}
	secret, address, err = mesh.AskSecretVia(ctx, socket, i, j.viaURL, j.Name)
	if err != nil && address == "" {
		err = client.Errorf(client.Away, "", "join: %s. %s", naming.Printable(err.Error()), deadInvitation)
	}
	return secret, address, err
}

// resolve looks up HOST:PORT, and returns its IP addresses with the port.
func resolve(ctx context.Context, address string) (all []netip.AddrPort, err error) {
	host, port, err := mesh.SplitAddress(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	ips, err := hostnet.Resolve(ctx, host)
	for _, ip := range ips {
		all = append(all, netip.AddrPortFrom(ip.Unmap(), port))
	}
	return all, err
}

// deadInvitation names the usual cause of no response: a host ignores an invitation that it no longer knows.
const deadInvitation = "The invitation may be used or expired: it works once, for 15 minutes, and not after that host's agent has restarted. " +
	"For a new one, run \"sudo serialspan invite\" there, or select \"Add a host\" in its web UI"

// unreachable returns the error for an inviting host that did not respond at any of addrs.
func (j *joining) unreachable(addrs []netip.AddrPort, cause error) error {
	var names []string
	for _, a := range addrs {
		names = append(names, a.String())
	}
	tried := strings.Join(names, " or ")
	if !errors.Is(cause, mesh.ErrNoAnswer) { // nothing could be sent
		tried += fmt.Sprintf(" (%v)", cause)
	}
	via := "From a different network, use that host's cloud, port forward or VPN address: \"serialspan join TOKEN --via HOST[:PORT]\"."
	if j.viaHost != "" {
		via = "Check the address and any port forward; on the same LAN, omit --via."
	}
	return client.Errorf(client.Away, "", "join: no response from %s. %s. If a new one fails too, this host cannot reach that one. %s "+
		"Open the UDP port in the firewall there, or set mesh.websocket there if only HTTPS gets through. "+
		"If only this host is reachable, as a cloud server is, let a member contact it instead: "+
		"save the output of \"sudo serialspan secret show\" from a member in a file here, with mode 0600, "+
		"and run \"sudo serialspan join --secret-file FILE\", which prints the last step", tried, deadInvitation, via)
}

// isLocalAgent reports whether this host's own agent listens on address.
func (j *joining) isLocalAgent(ctx context.Context, address string) bool {
	to, err := netip.ParseAddrPort(address)
	if err != nil || !slices.ContainsFunc(hostnet.Addresses(), func(own netip.Prefix) bool { return own.Addr() == to.Addr() }) {
		return false
	}
	agent := client.New(client.Config{Socket: configs.SocketIn(j.configFile())})
	status, err := agent.StatusAnswer(ctx)
	if err != nil {
		return false
	}
	listen, err := netip.ParseAddrPort(status.Listen)
	return err == nil && listen.Port() == to.Port()
}

// readyAfterJoin is like othersSeen, but does not wait for other members if there is no address to find them.
func readyAfterJoin(address string) func(client.StatusAnswer) bool {
	if address == "" {
		return func(client.StatusAnswer) bool { return true }
	}
	return othersSeen()
}

// devicesDelay is how long to wait for devices after the first other member was seen.
const devicesDelay = time.Second

// othersSeen returns a function that reports whether the status is worth showing after a join. That is so once
// the agent has seen another member, and either knows a device or has waited for devicesDelay.
func othersSeen() func(client.StatusAnswer) bool {
	var met time.Time
	return func(s client.StatusAnswer) bool {
		if s.Members > 1 && met.IsZero() {
			met = time.Now()
		}
		return s.Members > 1 && (len(s.Devices) > 0 || time.Since(met) > devicesDelay)
	}
}

func (j *joining) readSecret(ctx context.Context) (identity.Secret, error) {
	if j.secretFrom != "" {
		return identity.ReadSecretFile(j.secretFrom)
	}
	text := os.Getenv(SecretVariable)
	if text == "" {
		var err error
		if text, err = terminal.AskSecret(ctx, j.In, j.Err, "cluster secret (ssp1…): "); err != nil {
			return identity.Secret{}, fmt.Errorf("read cluster secret: %w", err)
		}
	}
	return identity.ParseSecret(text)
}

// invitationResponse is the response that this host received for an invitation token. A member responds to an
// invitation only once, so join keeps the response in a file with mode 0600 until it has succeeded. The user
// can then repeat the command after a refusal or an error.
type invitationResponse struct {
	Version    int    `json:"version"`    // format version, always 1
	Invitation string `json:"invitation"` // SHA-256 of the token's text, in hex
	Secret     string `json:"secret"`
	Address    string `json:"address"`
}

// hashOf returns the value of invitationResponse.Invitation.
func hashOf(i identity.Invitation) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(i.Text()))) }

func (j *joining) responseFile() string { return filepath.Join(j.Dir, "invitation.json") }

// exchangeOnce returns the stored response to the invitation. If there is none, it calls exchange and stores
// the response.
func (j *joining) exchangeOnce(ctx context.Context, i identity.Invitation) (secret identity.Secret, address string, err error) {
	sum := hashOf(i)
	var stored invitationResponse
	data, readErr := os.ReadFile(j.responseFile())
	isReadable := readErr == nil && json.Unmarshal(data, &stored) == nil
	if isReadable && stored.Version == 1 && stored.Invitation == sum {
		if secret, err := identity.ParseSecret(stored.Secret); err == nil {
			return secret, cmp.Or(j.viaHost, stored.Address), nil
		}
	}

	// Create the file first, so that join does not use up the invitation if it cannot write to the directory.
	_, dirErr := os.Lstat(j.Dir)
	var file *os.File
	if err = system.MakeSharedDir(j.Dir); err == nil {
		file, err = system.CreatePrivateIn(j.Dir, ".invitation-")
	}
	if err != nil {
		return secret, "", fmt.Errorf("join: %w; run it as the owner of that directory (the invitation is still unused)", err)
	}

	if secret, address, err = j.exchange(ctx, i); err != nil {
		file.Close()
		os.Remove(file.Name())
		if dirErr != nil {
			os.Remove(j.Dir)
		}
		return secret, "", err
	}

	err = errors.Join(json.NewEncoder(file).Encode(invitationResponse{1, sum, secret.Text(), address}), file.Close())
	if err == nil {
		err = system.Rename(file.Name(), j.responseFile())
	}
	if err != nil {
		os.Remove(file.Name())
		j.Note("save the invitation response: %v; if join fails, create a new invitation", err)
	}
	return secret, address, nil
}

// removeResponseFile deletes the stored response, which contains the cluster secret.
func (j *joining) removeResponseFile() { os.Remove(j.responseFile()) }
