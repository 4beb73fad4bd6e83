package main

import (
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// acceptSpellings lets the booleans and durations of c and of all commands below it take the forms
// that the configuration takes.
func acceptSpellings(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if kind := f.Value.Type(); kind == "bool" || kind == "duration" {
			f.Value = spelled{f.Value}
			f.DefValue = f.Value.String()
		}
	})
	for _, below := range c.Commands() {
		acceptSpellings(below)
	}
}

// spelled is a boolean or a duration.
type spelled struct{ pflag.Value }

// Set implements pflag.Value.
func (s spelled) Set(text string) error {
	if s.Type() == "duration" {
		d, ok := spelling.Duration(text)
		if _, takesTimes := s.Value.(*view.SinceFlag); takesTimes && !ok && strings.Trim(text, "0123456789. ") != "" {
			return s.Value.Set(text) // a bare number gets the advice about its unit
		}
		if !ok {
			return errors.New(spelling.DurationAdvice(text, "10m or 500ms"))
		}
		text = d.String()
	} else if on, ok := spelling.Bool(text); ok {
		text = strconv.FormatBool(on)
	}
	if s.Value.Set(text) != nil {
		return errors.New("write true or false")
	}
	return nil
}

// String implements pflag.Value. The help leaves out a default of "0".
func (s spelled) String() string {
	if s.Value.String() == "0s" {
		return "0"
	}
	return s.Value.String()
}
