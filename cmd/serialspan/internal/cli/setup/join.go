package setup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/hostnet"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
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
// empty, Join asks for a token.
func Join(ctx context.Context, to string, config JoinConfig) error {
	j := joining{setup: &setup{config.Config}, secretFrom: config.SecretFrom, leave: config.Leave, hasNameFlag: config.Named}
	if err := j.check("join"); err != nil {
		return err
	}

	if to == "" {
		var err error
		if to, err = terminal.Ask(ctx, j.In, j.Err, "paste the invitation that \"serialspan invite\" printed on a host in the cluster: "); err != nil {
			return fmt.Errorf("read invitation: %w", err)
		}
		if to == "" {
			return wrongUsage("join: no invitation; run \"serialspan invite\" on a host in the cluster, and paste its output here")
		}
	}

	if token, via, pasted := strings.Cut(to, " --via "); pasted { // the user pasted the whole command at the prompt
		to = token
		config.Via = strings.Trim(via, " '\"")
	}
	if err := j.setVia(config.Via); err != nil {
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
	}

	if _, err := os.Lstat(j.configFile()); err == nil {
		return j.joinWithExistingConfig(ctx, secret, address)
	}

	if err := j.write(secret, []string{address}); err != nil {
		return err
	}
	j.removeResponseFile()

	fmt.Fprintf(j.Out, `this host joined the cluster as %q
  configuration  %s
  secret         %s (%s)
`, j.Name, naming.Printable(j.configFile()), naming.Printable(j.secretFile()), secret.Fingerprint())
	if err := j.run(ctx, othersSeen()); err != nil {
		return err
	}

	j.mentionWebUI()
	return nil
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

// secretAndAddress returns the cluster secret and the address of a member. to is an invitation token or a
// member's address. The secret is zero if this host keeps its secret and only adds a join address.
func (j *joining) secretAndAddress(ctx context.Context, to string) (secret identity.Secret, address string, err error) {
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

	if _, err := os.Lstat(j.configFile()); err == nil && j.secretFrom == "" && os.Getenv(SecretVariable) == "" {
		return secret, address, nil
	}
	if j.secretFrom == "" && terminal.Is(j.In) {
		j.Note("%q is a host address, not an invitation. To join through it, run \"sudo serialspan secret show\" on any member "+
			"and paste the secret here. If this host can reach a member, it is simpler to run \"serialspan invite\" there", to)
	}
	secret, err = j.readSecret(ctx)
	return secret, address, err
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
		err = client.Errorf(client.Away, "", "join: %s", naming.Printable(err.Error()))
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
	return client.Errorf(client.Away, "", "join: no response from %s. %s "+
		"Open the UDP port in the firewall there, or set mesh.websocket there if only HTTPS gets through. "+
		"If only this host is reachable, run init and invite here, and join there. "+
		"A token expires after 15 minutes, or when its agent restarts", tried, via)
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

func (j *joining) responseFile() string { return filepath.Join(j.Dir, "invitation.json") }

// exchangeOnce returns the stored response to the invitation. If there is none, it calls exchange and stores
// the response.
func (j *joining) exchangeOnce(ctx context.Context, i identity.Invitation) (secret identity.Secret, address string, err error) {
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(i.Text())))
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

// These files of the state directory list the members of a cluster, and its forgotten and removed members.
const (
	membersFile   = "members"
	forgottenFile = "forgotten"
	distantFile   = "distant"
	dormantFile   = "dormant"
	removedFile   = "removed"
)

// joinWithExistingConfig runs "join" on a host that already has a configuration. The host either moves to a
// different cluster, or rejoins its current cluster.
func (j *joining) joinWithExistingConfig(ctx context.Context, secret identity.Secret, address string) error {
	config, err := configs.Load(j.configFile())
	if err != nil {
		return err
	}
	current, err := cluster.NewestSecret(config.Cluster.SecretFile, config.Node.StateDir)
	if err != nil {
		return err
	}

	if err := j.keepEnvironmentIdentity(); err != nil {
		return err
	}

	previous := previousSecret(config)
	agent := findLocalAgent(ctx, config, current, previous)
	if err := ctx.Err(); err != nil { // the agent may be running, although it has not responded
		return err
	}

	// An earlier join may have replaced the secret without restarting the agent.
	isAgentInPreviousCluster := agent.status.Cluster == previous.Fingerprint() && previous.Cluster != current.Cluster
	changesCluster := secret != (identity.Secret{}) && secret.Cluster != current.Cluster
	if !changesCluster {
		if j.isLocalAgent(ctx, address) {
			j.removeResponseFile()
			return client.Errorf(client.Refused, "run \"serialspan invite\" again, then run the printed command on the other host",
				"join: %s is this host itself, which is already in the cluster", address)
		}
		r := rejoining{joining: j, config: config, agent: agent, stored: current, offered: secret, address: address}
		if !isAgentInPreviousCluster {
			return r.rejoin(ctx)
		}
		if r.isOfferNewerThanStored() { // the members that the agent reaches belong to the previous cluster
			return r.useOfferedSecret(ctx)
		}
	}

	agentSeesNoOthers := len(agent.status.Nodes) <= 1
	isAlone := len(config.Cluster.Join) == 0 && knownMembers(config, current) == 0 && agentSeesNoOthers
	if changesCluster && !isAlone && !j.leave {
		if err := j.askToLeave(ctx, current); err != nil {
			return err
		}
	}

	if err := j.addJoinAddress(config, address); err != nil {
		return fmt.Errorf("%w; add %q to cluster.join, then run the same command again", err, address)
	}
	if changesCluster {
		if err := identity.ReplaceSecretFile(config.Cluster.SecretFile, secret); err != nil {
			return err
		}
		current = secret
	}
	j.removeResponseFile()

	j.noteKeptName(config)
	fmt.Fprintf(j.Out, "this host has left its previous cluster and joined the new cluster as %q\n", config.Node.Name)
	if old := slices.DeleteFunc(config.Cluster.Join, func(a string) bool { return a == address }); len(old) > 0 {
		j.Note("%s: remove the previous cluster's addresses: %s", config.Place("cluster.join"), strings.Join(old, ", "))
	}

	seen := othersSeen()
	return j.startOrRestart(ctx, agent, func(s client.StatusAnswer) bool { return s.Cluster == current.Fingerprint() && seen(s) })
}

// addJoinAddress adds an address to cluster.join in the configuration file, unless it is already there.
func (j *joining) addJoinAddress(config configs.Config, address string) error {
	if slices.Contains(config.Cluster.Join, address) {
		return nil
	}
	return configs.Insert(j.configFile(), configs.Items{Key: "cluster.join", Text: "- " + strconv.Quote(address)})
}

// noteKeptName tells the user if --name has no effect.
func (j *joining) noteKeptName(config configs.Config) {
	if j.hasNameFlag && j.Name != config.Node.Name {
		j.Note("this host keeps its name %q; to change that, edit node.name in %s and restart the agent", config.Node.Name, j.configFile())
	}
}

// startOrRestart restarts a running agent, or offers to start the service. If an agent then runs, it prints the
// status once isReady returns true.
func (j *joining) startOrRestart(ctx context.Context, agent *localAgent, isReady func(client.StatusAnswer) bool) error {
	if !agent.isRunning {
		return j.run(ctx, isReady)
	}
	if err := RestartAgent(ctx, agent.client); err != nil {
		return err
	}
	return j.show(ctx, agent.client, isReady)
}

// askToLeave asks the user whether this host should leave its cluster. It returns nil only if the user agrees.
func (j *joining) askToLeave(ctx context.Context, current identity.Secret) error {
	if !terminal.Is(j.In) {
		return client.Errorf(client.Exists, "add --leave to leave it; the same invitation or secret still works here",
			"join: this host is in a different cluster, %s", current.Fingerprint())
	}
	if yes, err := j.Confirm(ctx, "this host is in a different cluster, "+current.Fingerprint()+". Leave it? [y/N] ", false); err != nil || !yes {
		return cmp.Or(err, error(client.Errorf(client.Exists, "the same invitation or secret still works here", "join: nothing was changed")))
	}
	return nil
}

// previousSecret returns the secret that the secret file had before its last change, or the zero
// value if there is none.
func previousSecret(config configs.Config) identity.Secret {
	path, err := filepath.EvalSymlinks(config.Cluster.SecretFile)
	if err != nil {
		return identity.Secret{}
	}
	secret, _ := identity.ReadSecretFile(path + identity.PreviousSuffix)
	return secret
}

// knownMembers returns how many other members of the secret's cluster the state directory lists.
// It returns -1 if the list belongs to another cluster or cannot be read.
func knownMembers(config configs.Config, secret identity.Secret) int {
	for _, file := range []string{membersFile, dormantFile} {
		if n := countRecords(filepath.Join(config.Node.StateDir, file), secret); n != 0 {
			return n
		}
	}
	return countRecords(filepath.Join(config.Node.StateDir, forgottenFile), secret)
}

// countRecords is like knownMembers, but reads a single file.
func countRecords(path string, secret identity.Secret) int {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err != nil {
		return -1
	}
	records, err := roster.Unmarshal(secret.Cluster, data)
	if err != nil {
		return -1
	}
	return len(records)
}

// ForgetLeftCluster removes the member lists of a cluster that this host has left. The agent would
// report them as damaged, since their signatures are for that cluster.
func ForgetLeftCluster(config configs.Config) {
	now, err := identity.ReadSecretFile(config.Cluster.SecretFile)
	if left := previousSecret(config); err == nil && left.Cluster != now.Cluster && knownMembers(config, left) > 0 {
		os.Remove(filepath.Join(config.Node.StateDir, removedFile))
		os.Remove(filepath.Join(config.Node.StateDir, membersFile))
		os.Remove(filepath.Join(config.Node.StateDir, forgottenFile))
		os.Remove(filepath.Join(config.Node.StateDir, distantFile))
		os.Remove(filepath.Join(config.Node.StateDir, dormantFile))
	}
}
