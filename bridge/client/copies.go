package client

import (
	"context"
	"net/http"
)

// AcceptBoard tells the agent that its disk was moved into a replacement board. It then publishes
// all its devices again. The error is Refused if the caller may not do that, or if the machine
// with the recorded board runs.
func (c *Client) AcceptBoard(ctx context.Context) (BoardAnswer, error) {
	var answer BoardAnswer
	err := c.call(ctx, http.MethodPost, "/v1/board/accept", nil, &answer)
	return answer, err
}

// BoardAnswer is the result of AcceptBoard.
type BoardAnswer struct {
	API string `json:"api"`
	// Changed: another board was recorded. Otherwise there was nothing to accept.
	Changed bool `json:"changed"`
}

// SeparateRequest asks a machine with a cloned disk to become a node of its own.
type SeparateRequest struct {
	// Name is the new node's name. Default: the old one with a number.
	Name string `json:"name,omitempty"`
	// Force: also if nothing shows that this machine is a copy.
	Force bool `json:"force,omitempty"`
}

// SeparateAnswer is the result of Separate.
type SeparateAnswer struct {
	API  string `json:"api"`
	Node string `json:"node"` // its name from now on
	// Notes say what a person has to do next.
	Notes []string `json:"notes"`
}

// Separate makes the agent give up its identity. After its restart it is a new node. The error is
// Refused if the caller may not do that, or if nothing shows that the machine is a copy.
func (c *Client) Separate(ctx context.Context, request SeparateRequest) (SeparateAnswer, error) {
	var answer SeparateAnswer
	err := c.call(ctx, http.MethodPost, "/v1/separate", request, &answer)
	return answer, err
}
