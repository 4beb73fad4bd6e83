package settings

import (
	"fmt"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Notes returns what "config check" says about a valid configuration. Only a running agent knows
// whether an empty list was always empty.
func Notes(config configs.Config) []problem.Problem {
	all := fileNotes(config)
	for i, rule := range config.Devices.Rules {
		if rule.Allow == nil || len(rule.Allow) > 0 {
			continue
		}
		const cause = "the list is empty, which means every member if it always was, and nobody if it or allow_read has had an item"
		all = append(all, problem.New(problem.NoteEmptyAllow, config.Place(fmt.Sprintf("devices.rules[%d].allow", i)), cause+"; write allow: all or allow: none"))
	}
	return all
}

// fileNotes warns of secrets in wrong keys, of a kind that is meant as a protocol, and of the names in cluster.nodes that are also words of a rule's allow.
func fileNotes(config configs.Config) (all []problem.Problem) {
	for _, misplaced := range config.MisplacedSecrets {
		all = append(all, problem.New(problem.NoteMisplacedSecret, config.Place(misplaced.Key), misplaced.Text))
	}
	for i, rule := range config.Devices.Rules {
		if g, _ := profile.ParseGateway(rule.Connect); strings.EqualFold(rule.Kind, "modbus") && rule.Protocol == "" && !g.Modbus {
			all = append(all, problem.New(problem.NoteKindModbus, config.Place(fmt.Sprintf("devices.rules[%d].kind", i)),
				"modbus is only a label here, and makes no Modbus bus; for a bus that programs share, add protocol: modbus"))
		}
	}
	for _, name := range config.Cluster.ShadowedWords() {
		all = append(all, problem.Newf(problem.NoteAliasIsWord, config.Place("cluster.nodes."+name),
			"in a rule's allow and allow_read, %q means this one host, and is not the word %[1]s; give the host another name", name))
	}
	return all
}
