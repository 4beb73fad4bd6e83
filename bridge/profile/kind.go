package profile

import "github.com/serialspan/serialspan/bridge/internal/kinds"

// TraitsOf returns what is known about a device kind, such as "zwave". An unknown kind has no traits.
func TraitsOf(kind string) kinds.Traits { return kinds.Of(kind) }
