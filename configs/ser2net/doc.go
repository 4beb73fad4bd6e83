// Package ser2net translates a configuration of ser2net into text for serialspan.yaml.
// This package is part of the agent, and is not designed for use in other programs.
//
// A ser2net connection joins a network port ("accepter") to a tty or a gateway ("connector"). The
// connector becomes a rule, which gives the device a name. The network port becomes an attachment of that
// device on the same host. So clients connect as before, and every other host in the cluster can attach
// the device by its name.
//
// The translation never guesses. It leaves a connection out if it cannot parse or reproduce a line setting
// or an access rule. It reports every other difference in behaviour.
//
//	yaml.go, conf.go                       a file → connections, with the defaults in force at each
//	accepter.go, connector.go, options.go  a connection → a port, or the reason against it
//	write.go                               ports → rules and attachments
//
// The package reads both YAML versions of ser2net 4 (ser2net.yaml(5); accepters and connectors are in
// gensio(5)), and the line-based format of ser2net 3 (ser2net.conf, ser2net(8)). Time and memory grow in
// proportion to the input, up to the limits in read.go.
package ser2net
