// Package configs is the configuration of an agent: the schema of
// serialspan.yaml as Go structs, its defaults, and a strict loader.
// This package is part of the agent, and is not designed for use in other programs.
//
// A value comes from the last of these sources that sets it: the defaults, the file, the environment,
// flags (Setting). Every key has an environment variable: node.state_dir is SERIALSPAN_NODE_STATE_DIR. In
// a variable, a list of strings is YAML or is separated by commas, and a list of mappings is YAML. A
// variable replaces the whole value from the file, except that mappings with user-defined keys, such as
// labels, are merged key by key:
//
//	SERIALSPAN_CLUSTER_JOIN=cloud.example.net:51821,10.0.0.7
//	SERIALSPAN_ATTACHMENTS='[{device: garage-zwave, tcp: "127.0.0.1:6639"}]'
//
// Other variables that begin with SERIALSPAN_ are ignored, since Kubernetes sets
// some itself (SERIALSPAN_SERVICE_HOST for a service with that name). VariableNotes
// lists those that look misspelt.
//
// The loader rejects unknown keys. It reports all mistakes in a file together, each with the file, line,
// key and a suggested fix (Problem). It reads scalars as they are written: vid: 0658 is the text 0658 and
// not a number, and mode: 0660 is octal.
//
// REFERENCE.md lists all keys, the alternative forms of values, and the limits. TestReference generates it
// and serialspan.schema.json from the structs and their comments, and fails if either is outdated.
//
// The package opens no socket or device, starts no goroutine and does not watch the
// file. Only cmd/serialspan imports it; the libraries have Config structs of their
// own.
package configs
