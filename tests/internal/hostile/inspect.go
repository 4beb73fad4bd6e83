package main

import (
	"context"
	"encoding/json"
	"io"
)

const inspectProtocol = "inspect/1"

// forgeReports responds to "status HOST" with escape sequences, markup, a false name and a repair action, until ctx ends.
func forgeReports(ctx context.Context, m *member) error {
	type object = map[string]any
	const text = "\x1b[2J\x1b]0;title\a\u009b31m\u202e\r\nforged <button>press</button>"
	problems := []object{{"code": text, "object": text, "cause": text, "next": text, "summary": text, "actions": []object{{"kind": "accept-board"}}}}
	report := object{"node": "target", "problems": problems, "notes": problems, "ports": []object{
		{"path": text, "product": text, "why": text, "next": text, "unseen": text},
		{"path": text, "device": text, "user": text, "rule": text, "settings": object{"name": object{"value": text, "by": text}}, "access": object{"allow": text, "by": text}},
	}}
	for {
		conn, _, err := m.mesh.Accept(ctx, inspectProtocol)
		if err != nil {
			return err
		}
		_, _ = io.Copy(io.Discard, conn) // the test notices if either fails
		_ = json.NewEncoder(conn).Encode(report)
		conn.Close()
	}
}
