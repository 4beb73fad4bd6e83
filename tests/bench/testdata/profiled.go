package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"
)

// profileFolder is the folder to which an agent writes CPU profiles. BenchmarkProfile builds this
// file into the program, and sets it.
var profileFolder string

func init() {
	if len(os.Args) > 1 && os.Args[1] == "agent" {
		go writeProfiles()
	}
}

// writeProfiles writes a file every few seconds, so the agent may end at any time.
func writeProfiles() {
	for n := 0; ; n++ {
		var profile bytes.Buffer
		if err := pprof.StartCPUProfile(&profile); err != nil {
			panic(err)
		}
		time.Sleep(5 * time.Second)
		pprof.StopCPUProfile()
		if err := os.WriteFile(filepath.Join(profileFolder, fmt.Sprint(os.Getpid(), "-", n)), profile.Bytes(), 0o644); err != nil {
			panic(err)
		}
	}
}
