package configs

import (
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
)

// checkConnect checks the rule i, which has the key connect. first has the rules before it.
func checkConnect(p *places, key string, rule Rule, i int, first firstRules) {
	if rule.Match != (profile.Match{}) {
		p.report(key+".connect", "a rule has either connect or match; remove one, or write two rules")
	}
	g, err := profile.ParseGateway(rule.Connect)
	if err != nil {
		p.report(key+".connect", "%v", err)
		return
	}
	if j, ok := first.earlier(g.Address, i); ok {
		p.report(key+".connect", "the same gateway as in devices.rules[%d]; remove one", j)
	}
	settings, _ := line.Parse(rule.Line) // checkRule reports the error
	dtr, _ := line.ParseDrive(rule.DTR)
	rts, _ := line.ParseDrive(rule.RTS)
	var hupcl line.Drive
	if rule.HUPCL == "on" {
		hupcl = line.DriveOn
	}
	for _, one := range []struct {
		key  string
		rule profile.Rule
	}{{"line", profile.Rule{Line: settings, Protocol: profile.Protocol(rule.Protocol)}}, {"dtr", profile.Rule{DTR: dtr}}, {"rts", profile.Rule{RTS: rts}}, {"hupcl", profile.Rule{HUPCL: hupcl}}, {"rs485", profile.Rule{RS485: line.RS485{On: rule.RS485.On}}}} {
		one.rule.Match.Path = g.String()
		if err := one.rule.CheckGateway(); err != nil {
			p.report(key+"."+one.key, "%v", err)
		}
	}
}
