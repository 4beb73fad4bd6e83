package esphome

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"strings"
)

// maxKeyFile is the largest size of a file with a key, in bytes.
const maxKeyFile = 1024

// ErrNotKey is returned for text that is not a key. It never quotes the text.
var ErrNotKey = errors.New("it does not contain an ESPHome key, which has 44 characters")

// ReadKey reads a key in base64. It ignores a byte order mark, and space and quotes around the key.
func ReadKey(r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxKeyFile+1))
	if err != nil {
		return nil, err
	}

	key, err := base64.StdEncoding.DecodeString(strings.Trim(string(text), "\uFEFF \t\r\n\"'"))
	if err != nil || len(text) > maxKeyFile || len(key) != KeySize || bytes.Equal(key, ZeroKey()) {
		return nil, ErrNotKey
	}
	return key, nil
}

// ZeroKey returns the key with which a device encrypts until it has been given its own. It authenticates nobody.
func ZeroKey() []byte { return make([]byte, KeySize) }
