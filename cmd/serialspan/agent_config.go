package main

import (
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/knownhosts"
	"github.com/serialspan/serialspan/configs"
)

// loadAgentConfig returns the configuration with which the agent starts. If the file is invalid, that can be the last
// valid one, and lastValid is then not nil.
func loadAgentConfig(a *app, flags []configs.Setting) (config configs.Config, lastValid *settings.LastValid, err error) {
	config, err = knownhosts.LoadConfig(a.configPath, flags...)
	if err == nil {
		err = settings.CheckStart(config)
	}
	if err == nil {
		return config, nil, nil
	}

	lastValid = settings.FindLastValid(a.configPath, err, flags...)
	if lastValid == nil {
		return config, nil, err
	}
	if lastValid.FollowsCleanStop() {
		a.note("the configuration is invalid; unless you correct it, the next start uses the last valid one")
		return config, nil, err
	}
	return lastValid.Config, lastValid, nil
}
