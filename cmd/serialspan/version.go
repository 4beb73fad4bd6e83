package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// release is set by the linker: -X main.release=1.2.3.
var release string

// version returns the release number, or else the commit from which the program was built. A build by "go
// install MODULE@VERSION" records no commit, so version returns the module's version then.
func version() string {
	if release != "" {
		return release
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, setting := range info.Settings {
			if setting.Key == "vcs.revision" && len(setting.Value) >= 12 {
				return "dev-" + setting.Value[:12]
			}
		}
		if module, ok := strings.CutPrefix(info.Main.Version, "v"); ok {
			return module
		}
	}
	return "dev"
}

// versionText returns the program's version, the Go version, the operating system and the architecture.
func versionText() string {
	return fmt.Sprintf("%s %s %s/%s", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cobra.NoArgs,
		Run: func(*cobra.Command, []string) {
			fmt.Fprintln(a.out, "serialspan version "+versionText())
		},
	}
}

// built is the date of the commit in RFC 3339, set by the linker: -X main.built=…
var built string
