package homeassistant

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// origin is where Home Assistant listens, as seen from its own host.
const origin = "http://127.0.0.1:8123"

// object is a JSON object.
type object = map[string]any

// api is a client of Home Assistant's REST and WebSocket APIs. Once it has a token, it is safe for concurrent use.
type api struct {
	client *http.Client
	token  string
}

func newAPI(host *lab.Host) *api {
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = host.Do(func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	return &api{client: &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

// request sends body as a form if it is url.Values, and otherwise as JSON. It decodes the response into result,
// unless that is nil.
func (a *api) request(ctx context.Context, method, path string, body, result any) error {
	content, err := json.Marshal(body)
	if err != nil {
		return err
	}
	contentType := "application/json"
	if form, isForm := body.(url.Values); isForm {
		content, contentType = []byte(form.Encode()), "application/x-www-form-urlencoded"
	}

	ctx, cancel := context.WithTimeout(ctx, wait.Limit)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, origin+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", contentType)
	if a.token != "" {
		request.Header.Set("Authorization", "Bearer "+a.token)
	}
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	case result == nil:
		return nil
	}
	return json.Unmarshal(text, result)
}

// perform performs an action, such as "switch/turn_on".
func (a *api) perform(ctx context.Context, action string, data object) error {
	return a.request(ctx, http.MethodPost, "/api/services/"+action, data, nil)
}

// command sends a command on a new WebSocket, and decodes its result. The caller closes the WebSocket, on which
// the events of a subscription follow.
func (a *api) command(ctx context.Context, command object, result any) (*websocket.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, wait.Limit)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, origin+"/api/websocket", &websocket.DialOptions{HTTPClient: a.client})
	if err != nil {
		return nil, err
	}
	conn.SetReadLimit(16 << 20)

	command["id"] = 1
	var response struct {
		Success bool
		Error   object
		Result  json.RawMessage
	}
	for _, step := range []func() error{
		func() error { return wsjson.Read(ctx, conn, new(object)) }, // auth_required
		func() error { return wsjson.Write(ctx, conn, object{"type": "auth", "access_token": a.token}) },
		func() error { return wsjson.Read(ctx, conn, new(object)) }, // auth_ok
		func() error { return wsjson.Write(ctx, conn, command) },
		func() error { return wsjson.Read(ctx, conn, &response) },
		func() error {
			if !response.Success {
				return fmt.Errorf("refused: %v", response.Error)
			}
			return json.Unmarshal(response.Result, result)
		},
	} {
		if err := step(); err != nil {
			_ = conn.CloseNow()
			return nil, fmt.Errorf("%s: %w", command["type"], err)
		}
	}
	return conn, nil
}

// ask is command for a command that has only a result.
func (a *api) ask(ctx context.Context, command object, result any) error {
	conn, err := a.command(ctx, command, result)
	if err == nil {
		_ = conn.CloseNow()
	}
	return err
}
