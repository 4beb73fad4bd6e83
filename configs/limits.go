package configs

import "github.com/serialspan/serialspan/configs/internal/yamlfile"

// The limits that REFERENCE.md states, besides yamlfile.MaxNodes.
const (
	maxFile        = yamlfile.MaxSize // bytes
	maxItems       = 20_000           // of any list or mapping, so also rules
	maxAttachments = 10_000
)

// Bounds of the error of Load.
const (
	maxProblems    = 100
	maxProblemText = 1000 // bytes
)

// mostItems returns how many items the list at key may have.
func mostItems(key string) int {
	if key == "attachments" {
		return maxAttachments
	}
	return maxItems
}
