package main

import (
	"reflect"
	"testing"
)

func TestSignal(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	if r := command(t, "", "signal", "garage-zwave", "dtr=off", "rts=on", "break=250ms", "--socket", socket); r.code != 0 || r.out != "signalled garage-zwave: dtr=off rts=on break=250ms\n" {
		t.Errorf("signal: got %+v, want exit 0 and a confirmation", r)
	}
	if have, want := agent.Signals(), [][]string{{"garage-zwave", "dtr=off", "rts=on", "break=250ms"}}; !reflect.DeepEqual(have, want) {
		t.Errorf("the agent got the signals %q, want %q", have, want)
	}

	for _, test := range []struct {
		name string
		args []string
		code int
	}{
		{"no words", []string{"signal", "garage-zwave"}, 2},
		{"no such device", []string{"signal", "nothing", "dtr=on"}, 3},
		{"no such recipe", []string{"signal", "garage-zwave", "reset=none"}, 3},
	} {
		if r := command(t, "", append(test.args, "--socket", socket)...); r.code != test.code || r.err == "" {
			t.Errorf("%s: got %+v, want exit %d and an error message", test.name, r, test.code)
		}
	}
}

func TestReplug(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	r := command(t, "", "replug", "garage-zwave", "--socket", socket)
	if r.code != 0 || r.out != "replugged garage-zwave\n" || r.err != "serialspan: its power stayed on\n" {
		t.Errorf("replug: got %+v, want exit 0, a confirmation and the agent's note", r)
	}
	if have, want := agent.Signals(), [][]string{{"garage-zwave", "reset=replug"}}; !reflect.DeepEqual(have, want) {
		t.Errorf("the agent got the signals %q, want %q", have, want)
	}
	if r = command(t, "", "replug", "nothing", "--socket", socket); r.code != 3 {
		t.Errorf("replug an unknown device: got %+v, want exit 3", r)
	}
}
