// Package configs is the configuration of an agent: the schema of
// serialspan.yaml as Go structs, its defaults, and a strict loader.
// This package is part of the agent, and is not designed for use in other programs.
//
// A value comes from the last of these that has it: the defaults, the file, the
// environment, flags (Setting). Every key has a variable: node.state_dir is
// SERIALSPAN_NODE_STATE_DIR. In a variable, a list of words is YAML or has commas
// between the words, and a list of mappings is YAML. A variable replaces the whole
// value of the file, except that labels and other free mappings are merged key by
// key:
//
//	SERIALSPAN_CLUSTER_JOIN=cloud.example.net:51821,10.0.0.7
//	SERIALSPAN_ATTACHMENTS='[{device: garage-zwave, tcp: "127.0.0.1:6639"}]'
//
// Other variables that begin with SERIALSPAN_ are ignored, since Kubernetes sets
// some itself (SERIALSPAN_SERVICE_HOST for a service with that name). VariableNotes
// lists those that look misspelt.
//
// The loader refuses unknown keys. It reports all mistakes of a file at once, each
// with file, line, key and what to write instead (Problem). It takes scalars as
// they are written: vid: 0658 is the text 0658 and no number, mode: 0660 is octal.
//
// REFERENCE.md lists all keys, the other forms of values, and the limits. TestReference makes
// it and serialspan.schema.json from the structs and their comments, and fails when one is outdated.
//
// The package opens no socket or device, starts no goroutine and does not watch the
// file. Only cmd/serialspan imports it; the libraries have Config structs of their
// own.
package configs
